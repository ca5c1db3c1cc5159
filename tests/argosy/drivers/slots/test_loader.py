"""The boot loader's entries and the boot record agree, whatever happens between two boots."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from argosy.drivers.slots import loader, verity
from argosy.drivers.slots.loader_port import LoaderSlots
from argosy_core.rules.updates.rollbacks import why_no_previous
from kernel.ports.boot_record import BootRecord, Rollback, SlotImage

Boot = Callable[[str], LoaderSlots]
TREE = verity.HashTree("cd" * 32, 8192, 16384)


@pytest.fixture
def boot(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Boot]:
    """Starts a host on a machine that was started from a slot."""
    entries = tmp_path / loader.ENTRIES
    entries.mkdir(parents=True)
    (entries / "argosy-A-1.conf").write_text(loader.text("A", 1, "Argosy", TREE))
    monkeypatch.setattr(verity, "read", lambda partition: TREE)  # tests/os has real partitions
    loop = asyncio.new_event_loop()
    started: list[LoaderSlots] = []

    def start(slot: str) -> LoaderSlots:
        started.append(LoaderSlots(loop, tmp_path / "home", tmp_path, slot, lambda: None))
        return started[-1]

    (tmp_path / "home").mkdir()
    yield start
    for slots in started:
        slots.close()
    loop.close()


def entries(folder: Path) -> list[str]:
    return sorted(path.name for path in (folder / loader.ENTRIES).iterdir())


def begin_trial(slots: LoaderSlots) -> None:
    def change(record: BootRecord) -> None:
        record.slots["B"] = SlotImage("ok", "2.0", 2, "ab" * 32)
        record.begin_trial("B", 60.0)

    slots.change_record(change)


def test_a_version_on_trial_is_started_next_and_kept_when_it_is_good(boot: Boot, tmp_path: Path) -> None:
    """The entry of the previous version stays, for a rollback."""
    begin_trial(boot("A"))
    assert entries(tmp_path) == ["argosy-A-1.conf", "argosy-B-2+3.conf"]
    text = (tmp_path / loader.ENTRIES / "argosy-B-2+3.conf").read_text()
    assert "version 2\n" in text and f"/system-b argosy.hash={TREE.root} " in text
    _count_a_start(tmp_path)
    new = boot("B")
    assert new.record().trial == new.running == "B"
    new.change_record(lambda record: record.commit("B"))
    assert entries(tmp_path) == ["argosy-A-1.conf", "argosy-B-2.conf"]
    assert boot("B").record().active == "B"


def test_an_unhealthy_version_is_not_started_again(boot: Boot, tmp_path: Path) -> None:
    """The updater rolls it back at its first start."""
    begin_trial(boot("A"))
    _count_a_start(tmp_path)
    boot("B").change_record(lambda record: record.roll_back("B", "it is unhealthy"))
    assert entries(tmp_path) == ["argosy-A-1.conf"]
    record = boot("A").record()
    assert (record.active, record.trial) == ("A", "")
    assert [image.reason for image in record.bad.values()] == ["it is unhealthy"]


def test_a_version_without_tries_is_remembered_as_bad(boot: Boot, tmp_path: Path) -> None:
    """The boot loader has counted, and returned to the other one."""
    begin_trial(boot("A"))
    for _ in range(loader.TRIES):
        _count_a_start(tmp_path)
    record = boot("A").record()
    assert (record.active, record.trial) == ("A", "")
    assert [image.found for image in record.bad.values()] == ["crashed"]


def test_a_trial_that_never_began_is_forgotten_by_the_updater(boot: Boot, tmp_path: Path) -> None:
    """Power was cut before the boot loader's entry was written: the version may be tried again."""
    begin_trial(boot("A"))
    (tmp_path / loader.ENTRIES / "argosy-B-2+3.conf").unlink()
    slots = boot("A")
    assert slots.record().trial == "B"
    assert not slots.change_record(lambda record: record.cancel_trial()).bad


@pytest.mark.parametrize(
    ("line", "slot"),
    [
        ("root=PARTLABEL=system-a argosy.slot=A quiet", "A"),
        ("quiet", ""),
        ("argosy.slot=C", ""),
        ("xargosy.slot=A", ""),
    ],
)
def test_the_kernels_command_line_names_the_slot(line: str, slot: str) -> None:
    assert loader.running_slot(line) == slot


def _count_a_start(folder: Path) -> None:
    """As systemd-boot does before it starts an entry: one try less is left, and one more was made."""
    [path] = (folder / loader.ENTRIES).glob("argosy-B-2+*.conf")
    left, _, made = path.stem.partition("+")[2].partition("-")
    path.rename(path.with_name(f"argosy-B-2+{int(left) - 1}-{int(made or 0) + 1}.conf"))


@pytest.mark.parametrize("boots", [True, False])
def test_a_rollback_tries_the_system_of_the_installation(boot: Boot, tmp_path: Path, boots: bool) -> None:
    begin_trial(boot("A"))
    slots = boot("B")
    slots.change_record(lambda record: record.commit("B"))
    assert not why_no_previous(slots.change_record(BootRecord.end_update), "B", slots.has_installed_slot)
    slots.change_record(lambda record: record.order_rollback(Rollback("0.7.0")))
    slots.change_record(lambda record: record.begin_rollback(60.0))
    assert entries(tmp_path) == ["argosy-A-3+3.conf", "argosy-B-2.conf"]
    if boots:
        record = boot("A").change_record(lambda record: record.commit("A"))
        assert entries(tmp_path) == ["argosy-A-3.conf", "argosy-B-2.conf"] and list(record.bad) == ["ab" * 32]
        return
    (tmp_path / loader.ENTRIES / "argosy-A-3+3.conf").rename(tmp_path / loader.ENTRIES / "argosy-A-3+0-3.conf")
    record = boot("B").change_record(BootRecord.end_update)
    assert not record.bad and not record.wants_rollback
    assert "was started 3 times" in why_no_previous(record, "B", slots.has_installed_slot)
    record.forget_bad("")
    assert not why_no_previous(record, "B", slots.has_installed_slot)
