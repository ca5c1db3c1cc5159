"""The file with the keys of secrets opens on its own machine only."""

from __future__ import annotations

import subprocess
import threading
from pathlib import Path

import pytest

from argosy.drivers.storage import sealing
from argosy.drivers.storage.sealing import SealedFile, SealError, systemd_creds
from transport.tls import PrivateFile

CONTENT = b"the keys"


class Machine:
    """What seals keys, like systemd-creds with a host key of this name; ``None`` for a machine that has none."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.file, self.aside = folder / "keyring", folder / "keyring.unreadable"
        self.host_key: bytes | None = b"first"
        monkeypatch.setattr(sealing, "systemd_creds", self.run)

    def run(self, verb: str, data: bytes, *_: str) -> bytes:
        if self.host_key is None:
            raise SealError("systemd-creds is not installed")
        if verb == "encrypt":
            return self.host_key.hex().encode() + b"\n" + data.hex().encode() + b"\n"
        if not data.startswith(self.host_key.hex().encode()):
            raise SealError("systemd-creds: Bad message")
        return bytes.fromhex(data.decode())[len(self.host_key) :]

    def start(self, is_wanted: bool = True) -> SealedFile:
        file = SealedFile(PrivateFile(self.file), PrivateFile(self.aside), is_wanted)
        file.open()
        return file


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    return Machine(tmp_path, monkeypatch)


def test_a_sealed_file_is_read_after_a_restart(machine: Machine) -> None:
    machine.start().write(CONTENT)
    assert CONTENT not in machine.file.read_bytes()
    assert machine.start().read() == CONTENT


def test_only_writes_to_a_new_file_wait_for_its_key(machine: Machine) -> None:
    """A host that is new does not wait for the seal."""
    file = SealedFile(PrivateFile(machine.file), PrivateFile(machine.aside), True)
    assert file.read() == b""
    writer = threading.Thread(target=file.write, args=(CONTENT,))
    writer.start()
    file.open()
    writer.join()
    assert machine.file.read_bytes().startswith(b"argosy-sealed:1:")
    assert machine.start().read() == CONTENT


def test_a_plain_file_of_an_earlier_version_is_sealed_at_the_next_start(machine: Machine) -> None:
    machine.file.write_bytes(CONTENT)
    assert machine.start().read() == CONTENT
    assert CONTENT not in machine.file.read_bytes()


def test_another_machine_reads_nothing_and_keeps_the_file(machine: Machine, caplog: pytest.LogCaptureFixture) -> None:
    """It gets the keys elsewhere; the old file is still there if the disk is moved back."""
    machine.start().write(CONTENT)
    sealed = machine.file.read_bytes()
    machine.host_key = b"second"
    moved = machine.start()
    assert "argosy secret recover FILE" in caplog.text
    assert moved.read() == b""
    assert machine.file.read_bytes() == sealed, "it is kept until there is something to write"
    moved.write(b"from a voter")
    assert machine.start().read() == b"from a voter"
    assert machine.aside.read_bytes() == sealed
    machine.host_key = b"first"
    machine.aside.replace(machine.file)
    assert machine.start().read() == CONTENT


def test_a_machine_that_cannot_seal_keeps_a_plain_file(machine: Machine) -> None:
    machine.host_key = None
    machine.start().write(CONTENT)
    assert machine.file.read_bytes() == CONTENT


def test_sealing_can_be_turned_off(machine: Machine) -> None:
    machine.start().write(CONTENT)
    assert machine.start(is_wanted=False).read() == CONTENT
    assert machine.file.read_bytes() == CONTENT


def test_a_changed_file_is_refused(machine: Machine) -> None:
    machine.start().write(CONTENT)
    stored = machine.file.read_bytes()
    machine.file.write_bytes(stored[:-1] + bytes([stored[-1] ^ 1]))
    with pytest.raises(ValueError, match="its content was changed"):
        machine.start().read()


def test_systemd_creds_seals_a_key() -> None:
    """The program itself, where this machine has it and this user may use it."""
    try:
        sealed = systemd_creds("encrypt", CONTENT, "--with-key=auto", "--tpm2-pcrs=")
    except SealError as error:
        pytest.skip(f"{error}; run the tests as root on a machine with systemd 250 or later")
    assert CONTENT not in sealed
    assert systemd_creds("decrypt", b"".join(sealed.split())) == CONTENT
    with pytest.raises(SealError, match="systemd-creds: "):
        systemd_creds("decrypt", b"AAAA")


def test_a_machine_without_systemd_creds_says_so(monkeypatch: pytest.MonkeyPatch) -> None:
    def missing(*_: object, **__: object) -> None:
        raise FileNotFoundError

    monkeypatch.setattr(subprocess, "run", missing)
    with pytest.raises(SealError, match="systemd-creds is not installed"):
        systemd_creds("encrypt", CONTENT)
