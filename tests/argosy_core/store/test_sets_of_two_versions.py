"""A store with sets beside earlier versions: they read its plain snapshots and its log, and it packs their data."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from argosy_core.rules.records import PLACES, STATES, Desired, UnitRecord
from argosy_core.store import commands, keyspace, snapshot
from argosy_core.store.codec import decode_own, encode, shortened

from ...previous import BEFORE_SETS, FORMAT_0_1, FORMAT_0_2, python_for, unpack_previous
from .fleets import file_of, fleet, pack, settle

RECORD = UnitRecord("[Unit]\nDescription=" + "größer " * 500, "hash", Desired.LAUNCHED).dump()
STEPS = [commands.put(PLACES + b"m/new@%d.service" % number, RECORD) for number in range(50)]


def proposal(command: list[object]) -> bytes:
    return encode(["origin", 1, *command])


def test_an_entry_has_a_text_once() -> None:
    full = proposal(commands.txn([commands.absent(commands.key_of(step)) for step in STEPS], STEPS))
    assert decode_own(shortened(full)) == decode_own(full)
    assert len(shortened(full)) < len(RECORD) + 50 * 70


def test_references_are_right_among_many_strings() -> None:
    """Whether a string gets a number depends on its length, and on how many have one already."""
    values = [bytes([number]) * length for number in range(120) for length in range(7)]
    full = proposal(commands.txn([], [*STEPS, *(commands.put(value, value) for value in values * 2)]))
    assert shortened(full) != full and decode_own(shortened(full)) == decode_own(full)


@pytest.mark.parametrize(
    "command", [commands.client_txn([], STEPS), commands.put(b"k", RECORD * 2), ["txn", RECORD, [RECORD, [], 1], 2]]
)
def test_other_entries_stay_as_they_are(command: list[object]) -> None:
    assert shortened(proposal(command)) == proposal(command)


@pytest.mark.slow("It takes too long for `make test`.")
@pytest.mark.parametrize("commit", [FORMAT_0_1, FORMAT_0_2, BEFORE_SETS], ids=["0.1.0", "0.2.0", "before sets"])
def test_data_goes_to_an_earlier_version_and_back(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, commit: str) -> None:
    monkeypatch.setattr(keyspace, "PLAIN_SAVED_MAX", 0)
    source, store = unpack_previous(tmp_path / "source", commit), settle(fleet(1_000, 5))
    changes = [commands.txn([], STEPS), commands.lease_revoke([2])]
    (tmp_path / "entries").write_bytes(encode([shortened(proposal(command)) for command in changes]))

    def replay(file: bytes) -> subprocess.CompletedProcess[str]:
        (tmp_path / "in").write_bytes(file)
        program = [python_for(source), str(Path(__file__).with_name("replayed.py")), "in", "entries", "out"]
        environment = {**os.environ, "PYTHONPATH": str(source)}
        return subprocess.run(program, env=environment, cwd=tmp_path, capture_output=True, text=True, check=False)

    assert "one of another version" in replay(file_of(store)).stderr
    assert replay(file_of(store, is_plain=True)).stderr == ""
    for command in changes:
        store.apply(0, command)
    back = snapshot.load("out", (tmp_path / "out").read_bytes())[1]
    before = back.bytes_live
    pack(back)
    assert (list(back.live.items()), back.hash) == (list(store.live.items()), store.hash)
    assert len(back.range(STATES, STATES + b"z")) == 800 and back.bytes_live < before / 6
