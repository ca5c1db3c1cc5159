"""Slots on a real disk: a crash at any write, sync or rename leaves a complete version; no chunk is fetched twice."""

from __future__ import annotations

import builtins
import json
import os
import shutil
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from argosy.drivers import boot
from argosy.drivers.slots import artefact, chunking, store
from argosy.drivers.slots.store import Slots
from argosy_core.rules.updates import release
from argosy_core.rules.updates.release import ReleaseError, Statement
from kernel.ports.boot_record import BadImage

pytestmark = pytest.mark.slow("It checks what the simulator replaces, and needs no cluster.")


class PowerCut(BaseException):
    """A simulated power cut: no later operation happens."""


def image(folder: Path, version: str, big: bytes = b"x" * 200_000) -> Path:
    tree = folder / f"tree-{version}"
    (tree / "bin").mkdir(parents=True)
    (tree / "version").write_text(version)
    (tree / "big").write_bytes(big)
    (tree / "bin" / "run").symlink_to("../version")
    return tree


def offer(place: Slots, tree: Path, version: str, sequence: int) -> Statement:
    entries, where = store.scan(tree)
    data = release.manifest_bytes(entries)
    for name, (path, extent) in where.items():
        place.chunks.put(name, chunking.read(path, extent))
    place.chunks.put(release.digest(data), data)
    return Statement("argosy", version, sequence, 0, 0, 10, release.digest(data), 1)


def started(place: Slots) -> str:
    """The version that the launcher would start now, after checking that its slot is complete."""
    slot, record = boot.choose(place.folder)
    if not slot:
        return "factory"
    about = record.slots[slot]
    assert about.source == place.devices.get(slot, "")
    entries = release.manifest(place.chunks.get(about.manifest) or b"", about.manifest)
    assert not place.backend(slot, entries).difference(entries), f"slot {slot} is not whole"
    return about.version


def update(place: Slots, made: Statement, good: bool) -> None:
    slot = place.write(made)
    place.change_record(lambda record: record.begin_trial(slot, 60))
    boot.choose(place.folder)
    place.change_record(lambda record: record.commit(slot) if good else record.roll_back(slot, "it was not well"))


_CALLS = ("fsync", "pwrite", "replace", "mkdir", "symlink", "fchmod", "rmdir", "unlink")


def cut_at(monkeypatch: pytest.MonkeyPatch, number: int) -> list[int]:
    """Raise at the n-th call that changes the disk; the count is in the list."""
    count = [0]

    def guarded(real: Any) -> Any:
        def call(*args: Any, **rest: Any) -> Any:
            count[0] += 1
            if count[0] == number:
                raise PowerCut
            return real(*args, **rest)

        return call

    for name in _CALLS:
        monkeypatch.setattr(os, name, guarded(getattr(os, name)))
    real_open = builtins.open

    def opened(*args: Any, **rest: Any) -> Any:
        mode = args[1] if len(args) > 1 else rest.get("mode", "r")
        if any(letter in mode for letter in "wxa"):
            count[0] += 1
            if count[0] == number:
                raise PowerCut
        return real_open(*args, **rest)

    monkeypatch.setattr(builtins, "open", opened)
    return count


def check_every_cut(
    monkeypatch: pytest.MonkeyPatch, restored: Callable[[], Slots], second: Statement, good: bool
) -> None:
    """Cut the power at each disk change of an update from 1 to 2: a complete version starts, and can be updated."""
    number = 0
    while True:
        number += 1
        place = restored()
        with monkeypatch.context() as patch:
            count = cut_at(patch, number)
            try:
                update(place, second, good)
                ended = True
            except PowerCut:
                ended = False
        assert started(place) in ("1", "2"), number
        if ended:
            assert started(place) == ("2" if good else "1")
            break
        for _ in range(boot.TRIES + 1):
            started(place)  # a trial version that was never confirmed is abandoned
        if place.record().active != "B":
            assert started(place) == "1"
            update(place, second, True)
        assert started(place) == "2"
    assert number > 15 and count[0] == number - 1


@pytest.mark.parametrize("good", [True, False])
def test_a_crash_at_any_point_leaves_a_complete_version(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, good: bool
) -> None:
    """It is the old or the new version, and the update can be repeated afterwards."""
    place = Slots(tmp_path / "base")
    update(place, offer(place, image(tmp_path, "1"), "1", 1), True)
    second = offer(place, image(tmp_path, "2", b"y" * 150_000), "2", 2)
    assert started(place) == "1"

    def restored() -> Slots:
        shutil.rmtree(tmp_path / "home", ignore_errors=True)
        shutil.copytree(tmp_path / "base", tmp_path / "home", symlinks=True)
        return Slots(tmp_path / "home")

    check_every_cut(monkeypatch, restored, second, good)


def test_only_changed_or_damaged_chunks_are_fetched(tmp_path: Path) -> None:
    """Chunks of both slots are reused, and a damaged one is detected."""
    place = Slots(tmp_path / "home")
    big = os.urandom(40 * release.CHUNK_BYTES)
    first = offer(place, image(tmp_path, "1", big), "1", 1)
    update(place, first, True)
    long_ago = time.time() - store.FRESH_S - 10
    for path in place.chunks.folder.glob("??/*"):
        os.utime(path, (long_ago, long_ago))
    place.chunks.put(release.digest(b"new"), b"new")
    place.chunks.put(first.manifest, place.chunks.get(first.manifest) or b"")
    assert place.tidy([]) == 0, "the running image's pieces, and one that somebody is about to publish"
    os.utime(place.chunks.path(release.digest(b"new")), (long_ago, long_ago))
    assert place.tidy([]) == 1
    other = Slots(tmp_path / "publisher")
    changed = big[: 2 * release.CHUNK_BYTES] + os.urandom(release.CHUNK_BYTES) + big[3 * release.CHUNK_BYTES :]
    second = offer(other, image(tmp_path, "2", changed), "2", 2)
    assert place.missing(second.manifest) == [second.manifest]
    place.chunks.put(second.manifest, other.chunks.get(second.manifest) or b"")
    missing = place.missing(second.manifest)
    assert len(missing) == 2, "the changed piece of the big file, and the version"
    with pytest.raises(ReleaseError, match="does not match its hash"):
        place.chunks.put(missing[0], b"something else")
    for name in missing:
        place.chunks.put(name, other.chunks.get(name) or b"")
    path = place.chunks.path(missing[0])
    path.write_bytes(b"damaged")
    with pytest.raises(ReleaseError):
        place.write(second)
    assert started(place) == "1" and place.missing(second.manifest) == [missing[0]]
    place.chunks.put(missing[0], other.chunks.get(missing[0]) or b"")
    update(place, second, True)
    assert started(place) == "2"


def test_a_slot_that_fails_verification_is_not_started(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A disk that loses a write."""
    place = Slots(tmp_path / "home")
    first = offer(place, image(tmp_path, "1"), "1", 1)
    monkeypatch.setattr(
        "argosy.drivers.slots.backends.sync_directory",
        lambda folder: (folder / "big").write_bytes(b"lost") if (folder / "big").exists() else None,
    )
    with pytest.raises(ReleaseError, match="reads back differently"):
        place.write(first)
    assert place.record().slots["A"].state == "writing" and started(place) == "factory"
    with pytest.raises(ValueError, match="not whole"):
        place.change_record(lambda record: record.begin_trial("A", 60))


def test_the_record_survives_the_loss_of_either_copy(tmp_path: Path) -> None:
    """If one copy is damaged, empty or missing, the other one is used."""
    folder = tmp_path / "slots"
    folder.mkdir()
    for number in range(1, 4):
        record = boot.load(folder)
        record.bad[f"{number}"] = BadImage("x", "y")
        boot.save(folder, record)
    newest = folder / f"boot-{3 % 2}.json"
    newest.write_text(newest.read_text()[:-10])
    assert boot.load(folder).seq == 2
    (folder / "boot-0.json").write_text(json.dumps({"record": {}, "sum": "0"}))
    assert boot.load(folder).seq == 0


def launch(home: Path, script: str, trial_s: float = 600.0) -> Path:
    """Install a program in a trial slot, beside the originally installed version."""
    place = Slots(home)
    tree = home.parent / f"tree-{len(list(home.parent.glob('tree-*')))}"
    (tree / "cli").mkdir(parents=True)
    (tree / "cli" / "__init__.py").touch()
    (tree / "cli" / "main.py").write_text(script)
    made = offer(place, tree, "9", 9)
    slot = place.write(made)
    place.change_record(lambda record: record.begin_trial(slot, trial_s))
    return place.folder


def launched(home: Path) -> list[str]:
    """The slots that a launcher starts until one exits successfully; the original version exits at once."""
    seen: list[str] = []
    launcher = boot.Launcher(home, ["start"])
    real = launcher._run_host

    def one(slot: str, record: boot.BootRecord) -> int:
        seen.append(slot)
        return real(slot, record) if slot else 0

    launcher._run_host = one  # type: ignore[method-assign]
    assert launcher.run() == 0
    return seen


@pytest.mark.parametrize(
    ("script", "told"),
    [("raise SystemExit(3)", "ended 3 times"), ("import time; time.sleep(600)", "not found good in 2 s")],
)
def test_the_launcher_falls_back_from_a_version_that_crashes_or_hangs(tmp_path: Path, script: str, told: str) -> None:
    """Without an operator, it starts the originally installed version."""
    home = tmp_path / "home"
    folder = launch(home, script, 2.0 if "sleep" in script else 600.0)
    seen = launched(home)
    record = boot.load(folder)
    assert seen[-1] == "" and seen.count("A") == (boot.TRIES if "SystemExit" in script else 1)
    assert told in record.last.reason and told in next(iter(record.bad.values())).reason


def test_an_intended_reboot_in_the_trial_costs_no_try(tmp_path: Path) -> None:
    """This holds up to a limit that no working version reaches; a version that always reboots is abandoned."""
    home = tmp_path / "home"
    marker = tmp_path / "count"
    folder = launch(
        home,
        f"import sys\nwith open({str(marker)!r}, 'a') as f: f.write('x')\n"
        f"sys.exit({boot.REBOOT} if len(open({str(marker)!r}).read()) < 6 else 5)",
    )
    launched(home)
    assert len(marker.read_text()) == 5 + boot.TRIES and "ended 3 times" in boot.load(folder).last.reason


def test_a_version_in_a_restart_loop_is_abandoned(tmp_path: Path) -> None:
    home, marker = tmp_path / "home", tmp_path / "count"
    folder = launch(home, f"import sys\nwith open({str(marker)!r}, 'a') as f: f.write('x')\nsys.exit({boot.REBOOT})")
    launched(home)
    assert len(marker.read_text()) == boot.TRIES + boot.REFUNDS_MAX and not boot.load(folder).trial


def test_the_known_good_version_is_started_on_a_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The attempt to start a new version cannot be recorded, so it is not made, and the machine runs."""
    folder = launch(tmp_path / "home", "import sys; sys.exit(3)")
    started: list[str] = []

    def full(*_: object) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(boot, "save", full)
    launcher = boot.Launcher(tmp_path / "home", ["start"])
    launcher._run_host = lambda slot, record: started.append(slot) or 0  # type: ignore[method-assign,func-returns-value]
    assert launcher.run() == 0 and started == [""]
    assert boot.load(folder).trial and boot.load(folder).tries == boot.TRIES


def test_a_record_of_a_later_version_keeps_its_unknown_fields(tmp_path: Path) -> None:
    record = boot.BootRecord(active="A", more={"invented": [1]})
    boot.save(tmp_path, record)
    boot.save(tmp_path, boot.load(tmp_path))
    assert (boot.load(tmp_path).active, boot.load(tmp_path).more) == ("A", {"invented": [1]})


def test_damage_to_a_release_file_is_detected(tmp_path: Path) -> None:
    """Built, signed, read; a flipped bit anywhere is found."""
    file = tmp_path / "r.release"
    tree = image(tmp_path, "1", os.urandom(100_000))
    made = artefact.build(tree, file, "argosy", "1", 1, 0, 0, 10)
    private, public = artefact.make_key()
    artefact.sign(file, private)
    read = artefact.Artefact(file)
    release.check_signatures(read.envelope, release.Trust(1, 1, (public,)))
    assert read.statement == made and sum(len(data) for _, data in read.chunks()) == made.size
    data = bytearray(file.read_bytes())
    data[-1] ^= 1
    file.write_bytes(data)
    with pytest.raises(ReleaseError, match="damaged"):
        list(artefact.Artefact(file).chunks())
    assert sys.version_info >= (3, 11)


def test_a_file_that_is_not_a_release_is_refused(tmp_path: Path) -> None:
    """Whatever its first lines hold."""
    file = tmp_path / "r.release"
    for header in (
        "[]",
        "[" * 60_000,
        '{"envelope": 7, "manifest_bytes": 1}',
        '{"envelope": {"signed": [], "signatures": {}}, "manifest_bytes": 1}',
        '{"envelope": {"signed": {}, "signatures": []}, "manifest_bytes": 1}',
        '{"envelope": {}, "manifest_bytes": "x"}',
    ):
        file.write_bytes(b"argosy-release 1\n" + header.encode() + b"\nx")
        with pytest.raises(ReleaseError):
            artefact.Artefact(file)


def test_byte_code_that_a_shim_has_left_does_not_prevent_a_rollback(tmp_path: Path) -> None:
    """It is not signed, so it is deleted. Any other foreign file still counts as damage."""
    place = Slots(tmp_path / "home")
    for number in (1, 2):
        update(place, offer(place, image(tmp_path, str(number)), str(number), number), True)
    cache = place.folder / "A" / "bin" / "__pycache__"
    cache.mkdir()
    (cache / "shim.cpython-315.pyc").touch()
    place.compare()
    assert not cache.exists()
    (cache.parent / "shim.pyc").touch()
    with pytest.raises(ReleaseError, match="does not belong to the image"):
        place.compare()
