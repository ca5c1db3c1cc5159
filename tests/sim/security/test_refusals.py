"""Commands that a role refuses are in the audit log, and cannot push anything else out of it."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest

from actors.operator.command import Command
from argosy.control import audit, refusals
from argosy.control.access import FromToken
from argosy.control.rights import Forbidden
from argosy_core.rules.records import REFUSALS, key_of

from ..shell import SERVICE, Shell, open_shell


@pytest.fixture
def shell() -> Iterator[Shell]:
    with open_shell() as made:
        made.world.run(2)  # the machine has registered
        yield made


def grant(shell: Shell, name: str, role: str = "reader", *units: str) -> str:
    return str(shell.ask("access.grant", {"name": name, "role": role, "units": list(units)})["token"])


def refuse(shell: Shell, token: str, verb: str, **args: Any) -> None:
    with pytest.raises(Forbidden):
        shell.send(FromToken(token, "10.0.0.8", Command(verb, args)))


def log(shell: Shell, *options: str) -> list[dict[str, Any]]:
    shell.world.run(2 * refusals.PAUSE_S)
    return list(json.loads(shell.ok("access", "log", "--json", "-n", "11000", *options)))


def test_refused_commands_are_listed_in_order_and_without_contents(shell: Shell) -> None:
    reader, operator = grant(shell, "ann"), grant(shell, "bob", "operator", "api@*")
    refuse(shell, reader, "secret.set", name="db", value=b"hunter2")
    refuse(shell, operator, "unit.cat", unit="db")
    shell.ask("kv.put", {"key": "/a", "value": "1"})
    refuse(shell, reader, "access.log", files=[{}])
    rows = log(shell)[2:]
    assert [(row["who"], row["verb"], row["about"], row["result"]) for row in rows] == [
        ("ann", "secret.set", "name db", "forbidden"),
        ("bob", "unit.cat", "unit db", "forbidden"),
        ("root", "kv.put", "key /a", "done"),
        ("ann", "access.log", "", "forbidden"),
    ]
    assert "ann (token, 10.0.0.8) secret.set name db: forbidden" in shell.ok("access", "log")
    assert [row["result"] for row in log(shell, "--no-refused")] == ["done"] * 3


def test_a_follower_of_the_log_sees_a_refusal_once(shell: Shell) -> None:
    reader = grant(shell, "ann")
    answer = shell.ask("access.log", {})
    refuse(shell, reader, "unit.stop", units=["db"])
    for expected in (["unit.stop"], []):
        shell.world.run(2)
        answer = shell.ask("access.log", {"since": answer["revision"]})
        assert [row["verb"] for row in answer["rows"]] == expected


def test_a_refusal_in_the_course_of_a_command_is_among_the_refusals(shell: Shell) -> None:
    """A rollback is checked only when the earlier version has been read."""
    operator = grant(shell, "bob", "operator", "api")
    shell.ask("unit.submit", {"files": [{"name": "api", "content": SERVICE}]})
    shell.ask("unit.update", {"files": [{"name": "api", "content": SERVICE + "User=app\n"}]})
    first = shell.ask("unit.versions", {"unit": "api"})[0]["hash"]
    refuse(shell, operator, "unit.rollback", unit="api", to=first)
    assert [row["result"] for row in log(shell) if row["who"] == "bob"] == ["forbidden"]
    assert not [row for row in log(shell, "--no-refused") if row["who"] == "bob"]


def test_a_flood_of_refusals_evicts_only_entries_of_its_caller(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(audit, "ENTRIES_MAX", 5)
    monkeypatch.setattr(audit, "TRIM_EVERY", 1)
    quiet, noisy = grant(shell, "ann"), grant(shell, "bob")
    refuse(shell, quiet, "unit.stop", units=["db"])
    for number in range(150):
        refuse(shell, noisy, "unit.stop", units=[f"u{number}"])
        shell.world.run(0.1)
    rows = log(shell)
    assert Counter(row["who"] for row in rows) == {"root": 2, "ann": 1, "bob": refusals.CALLER_REFUSALS_MAX}
    assert rows[-1]["about"] == "units u149"


def test_a_burst_of_refusals_costs_few_writes_and_is_counted(shell: Shell) -> None:
    noisy = grant(shell, "bob")
    before = shell.ask("access.log", {})["revision"]
    for number in range(300):
        refuse(shell, noisy, "unit.stop", units=[f"u{number}"])
    rows = [row for row in log(shell) if row["who"] == "bob"]
    assert rows[-1]["about"] == f"units u299 (after {300 - len(rows)} refusals that are not listed)"
    assert shell.ask("access.log", {})["revision"] - before == 2


def test_beyond_the_total_the_callers_with_the_most_refusals_lose_their_oldest() -> None:
    old = [key_of(REFUSALS, "ann", "000")]
    many = [key_of(REFUSALS, f"bot{bot}", f"{time:03}") for bot in range(11) for time in range(1, 101)]
    evicted = refusals.surplus(old + many)
    assert len(old + many) - len(evicted) == refusals.REFUSALS_MAX
    assert old[0] not in evicted and max(key[-3:] for key in evicted) == b"010"
