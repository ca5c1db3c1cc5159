"""The container guard's reports, from its sockets to a voter's transport."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from pathlib import Path

import pytest

from argosy.drivers.containers.guard_contacts import GuardContacts
from argosy.drivers.guard_reports import Findings, Reporter
from kernel.ports.guard_reports import CALM_REPORT_S, PREFIX, URGENT_REPORT_S, Finding, encode, token_hash
from kernel.util.host_port import split_host_port
from transport import guard_reports
from transport.silence import unaccepted

from .nets import Loopback, scenario, until


def stepping(reporter: Reporter, refused: dict[str, bool], has_lease: bool, condition: Callable[[], object]):
    def step() -> bool:
        reporter.step(refused, has_lease)
        return bool(condition())

    return step


@scenario
async def test_each_change_reaches_a_voter_although_another_is_stalled(loopback: Loopback, tmp_path: Path) -> None:
    voter, contacts, reporter = loopback.net("m1"), GuardContacts(tmp_path), Reporter(str(tmp_path))
    with socket.create_server(("127.0.0.1", 0)) as stalled:
        contacts.update([f"localhost:{stalled.getsockname()[1]}", await voter.serve()])
        changes = [
            ({"db": False}, True, Finding.SERVING),
            ({"db": True}, False, Finding.DOWN),
            ({}, True, Finding.NONE),
        ]
        for refused, has_lease, finding in changes:

            def has_arrived(finding: Finding = finding) -> bool:
                report = voter.net.guard_report(contacts.token_hash)
                return report is not None and report.finding is finding

            await until(stepping(reporter, refused, has_lease, has_arrived), f"the report {finding}")
        assert unaccepted(stalled) >= 1
    await until(stepping(reporter, {}, True, lambda: not reporter._deliveries), "the end of all connections")
    assert not voter.net.counters.refused


@scenario
async def test_bad_reports_are_ignored_and_only_so_many_are_kept(
    loopback: Loopback, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(guard_reports, "GUARDS_MAX", 1)
    voter = loopback.net("m1")
    address = split_host_port(await voter.serve())
    for line in (encode("old", Finding.DOWN), encode("new", Finding.DOWN), PREFIX, PREFIX + b"\xff x", PREFIX + b"a b"):
        reader, writer = await asyncio.open_connection(*address)
        writer.write(line)
        assert await reader.read() == b""
        writer.close()
        await writer.wait_closed()
    assert voter.net.guard_report(token_hash("old")) is None
    assert voter.net.guard_report(token_hash("new")).finding is Finding.DOWN


def test_a_guard_reports_often_only_without_the_lease() -> None:
    findings = Findings()
    assert not findings.is_due(0, {}, has_lease=False)
    assert findings.is_due(1, {"db": False}, has_lease=True)
    assert not findings.is_due(CALM_REPORT_S, {"db": False}, has_lease=True)
    assert findings.is_due(CALM_REPORT_S + 1, {"db": False}, has_lease=True)
    assert findings.is_due(CALM_REPORT_S + 1 + URGENT_REPORT_S, {"db": False}, has_lease=False)


@pytest.mark.parametrize(("has_lease", "finding"), [(True, Finding.NONE), (False, Finding.DOWN)])
def test_a_container_that_ends_is_down_only_if_its_host_cannot_act(has_lease: bool, finding: Finding) -> None:
    findings = Findings()
    findings.is_due(0, {"db": False}, has_lease=True)
    assert findings.is_due(0.1, {}, has_lease) and findings.finding is finding
