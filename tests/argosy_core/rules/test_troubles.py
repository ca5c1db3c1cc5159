"""The rules of troubles and of the doctor's advice, and the commands that they print."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click
import pytest
from msgspec.structs import replace

from argosy.cli.main import cli
from argosy_core.rules.apps.records import AppRecord, Release
from argosy_core.rules.apps.releases.history import CANCELED
from argosy_core.rules.cluster.late_writes import LateWrites
from argosy_core.rules.figures import space
from argosy_core.rules.figures.values import Disk
from argosy_core.rules.ingress.certificates.plan import Inventory
from argosy_core.rules.ingress.certificates.records import OrderRecord
from argosy_core.rules.ingress.certificates.status import CertificateRow, State
from argosy_core.rules.ingress.records import IngressConfig
from argosy_core.rules.notify import heartbeat
from argosy_core.rules.records import (
    DistributionState,
    FormerVolume,
    MachineRecord,
    Orders,
    ReleaseRollout,
    RolloutKind,
    RolloutPhase,
    RolloutPolicy,
    RolloutRecord,
    Run,
    StateRecord,
)
from argosy_core.rules.records.clearances import DrainRequest
from argosy_core.rules.storage import notices
from argosy_core.rules.storage.cluster import Member, Phase, StorageCluster
from argosy_core.rules.storage.ledger import Ledger
from argosy_core.rules.storage.status import Health, MemberStatus, Notice, StorageStatus
from argosy_core.rules.storage.volumes import ReplicatedVolume, VolumeUsage
from argosy_core.rules.troubles import advice
from argosy_core.rules.troubles.applications import missing_secrets, releases, units
from argosy_core.rules.troubles.applications.units import Copy
from argosy_core.rules.troubles.data import late_writes, old_copies, overdue_backups, storage
from argosy_core.rules.troubles.infrastructure import distributions, ingress, links, machines, unpatched
from argosy_core.rules.troubles.infrastructure.links import Reading
from argosy_core.rules.troubles.infrastructure.unpatched import postponed
from argosy_core.rules.troubles.report import CHECK_OF, Check, Findings, Outcome
from argosy_core.rules.troubles.trouble import Kind, Severity, Troubles
from argosy_core.rules.unitfile import parser
from argosy_core.rules.updates.rounds import RebootRound

NOW, DAY = 1_700_000_000.0, 86400.0
COPY = Copy("api@a\\x2db.service", "", "m1")
FAILED = StateRecord("u", "loaded", "failed", "failed", "exit-code", "none", 0, "h", 0, 1, 0, {}, NOW)
MACHINE = MachineRecord("m1", "10.0.0.1:7001", "", {}, "0.3.0", argosy="0.3.0", certificate_end=NOW + DAY)
ROLLOUT = RolloutRecord(
    old="a", new="b", kind=RolloutKind.UNIT, targets=(), policy=RolloutPolicy(), phase=RolloutPhase.PAUSED, resume="",
    reason="it has failed", began=NOW, ended=0.0, changed={}, ailing=(), failed=(), surge=0,
)  # fmt: skip
LIVE, BAD = Release(1, "ann", NOW, {}, ended=NOW), Release(2, "ann", NOW, {}, ended=NOW, failure="no", culprit="job")


def restarted(result: str, lasting: float, pause: float) -> StateRecord:
    """A unit that waits for its fourth run."""
    runs = tuple(Run(NOW + n * (lasting + pause), NOW + n * (lasting + pause) + lasting, result, "") for n in range(3))
    return replace(FAILED, active="activating", sub="auto-restart", restarts=2, runs=runs)


def certificate(state: State, source: str = "acme", problem: str = "ACME", order: str = "refused") -> Any:
    inventory = Inventory()
    inventory.config = IngressConfig(acme="https://acme.example.com" if order != "no server" else "")
    inventory.order_of = lambda host: OrderRecord("", "", problem=order)  # type: ignore[method-assign]
    row = CertificateRow(
        "", "a.example.com", source, state, [], ["a.example.com"], problem, wants_acme="ACME" in problem
    )
    return ingress.of_certificate(row, inventory)


def everything() -> Iterator[Any]:
    """Each trouble and each piece of advice, with each of its commands."""
    for copy in (COPY, COPY._replace(app="shop")):
        for state in (FAILED, restarted("exit-code", 1, 1), restarted("oom-kill", 1, 1)):
            yield units.of_state(copy, state, NOW)
    yield missing_secrets.cannot_start_again(units.Copy("shop-db.service", "shop", "m1"), "shop.password")
    yield machines.memory_low("id", "m1", used=95, total=100, services={"shop-db.service": 90})
    yield units.of_state(COPY, replace(FAILED, active="active", health="failing"), NOW)
    yield units.of_state(COPY, replace(FAILED, active="activating", problem="no secret"), NOW + units.STUCK_S)
    yield from (
        units.shared(units.exited(COPY, FAILED.since, FAILED.last_exit), [COPY.unit], count) for count in (2, 1000)
    )
    yield from (units.unplaced(COPY), units.unplaced(COPY, "/var/lib/db"), units.unplaced(Copy("a.service", "")))
    yield units.of_backup(COPY, "WithVolumes=db", FAILED)
    for is_set_aside in (False, True):
        former = FormerVolume("shop.data", (COPY.unit,), NOW, is_set_aside=is_set_aside)
        yield old_copies.left_behind("shop.data-old", former, COPY._replace(app="shop"))
    summaries = ("disk full", "disk fault", "engine down", "store damaged", "certificate not renewed", "other")
    yield from machines.of_problems("id", "m1", [f"{summary}: why" for summary in summaries], False)
    yield from (machines.lost("id", "m1", Orders()), machines.disk_low("id", "m1", Disk("/", (), 100, 5, 0.95)))
    yield from (machines.no_quorum("c", "m1", NOW), machines.lock_overdue("db", "--help; ls", "", NOW))
    yield machines.disk_low("id", "m1", Disk("/srv", ("volumes",), 100, 5, 0.95))
    yield machines.of_store("c", 101, 100, 100)
    found = [releases.of_app("shop", AppRecord((LIVE, BAD), 1), NOW), releases.of_rollout("a.service", ROLLOUT, NOW)]
    yield from (one and one[0] for one in found)
    yield from (ingress.route_down("a.example.com", COPY), ingress.not_running())
    yield from (certificate(State.FAILING), certificate(State.UNREADABLE), certificate(State.ENDING, "operator"))
    yield certificate(State.PROVISIONAL, order="no server")
    for voters in (
        (-1, "abc", "bc", "", ""),
        (0, "abc", "c", "", ""),
        (0, "abc", "", "c", ""),
        (0, "a", "", "", ""),
        (0, "a", "", "", "bc"),
    ):
        yield from advice.of_quorum(advice.Voters(*voters))
    for slot in ("", "a"):
        yield from advice.of_versions([MACHINE, replace(MACHINE, argosy="0.2.0", slot=slot)])
    yield from advice.of_host_certificates({"id": MACHINE}, NOW) + advice.of_authority(NOW + DAY, "m1", NOW)
    for renews in (False, True):
        yield from advice.of_context("bob.toml", "bob", NOW - 300 * DAY, NOW + DAY, NOW, renews)
    yield units.refused(units.unplaced(Copy("a.service", "")), units.DRAINED)
    ledger = Ledger(StorageCluster("f", Phase.READY), {"db": ReplicatedVolume("v")}, usage={"v": VolumeUsage(10, 9)})
    yield from storage.of_storage("c", ledger, StorageStatus(size=10, used=9))
    members = tuple(Member(name, name, "", number, 1) for number, name in enumerate(("m1", "m2", "m3")))
    ledger = Ledger(StorageCluster("f", Phase.READY, members=members), {})
    for known in ({"m1"}, set()):
        yield from storage.of_storage("c", ledger, StorageStatus(), known.__contains__)
    yield from storage.of_storage(
        "c", ledger, StorageStatus(Health.DEGRADED, "why", 1, members=(MemberStatus("m1", "m1"),))
    )
    kinds = (notices.CLOCK, notices.DAMAGE, notices.NO_MANAGER, notices.HOUSEKEEPING)
    yield from storage.of_notices(Notice(kind, "s0", "m1", NOW, "why") for kind in kinds)
    yield postponed("m1", Orders(request=DrainRequest(NOW, channel="stable", missed_window_for="a job")), NOW)
    yield distributions.halted("c", RebootRound(failure="m1 has not returned"))
    systems = {name: DistributionState("debian 13", name, True, has_timer=True, problem="apt") for name in "ab"}
    yield from distributions.of_distributions([replace(MACHINE, name=n, distribution=s) for n, s in systems.items()])
    yield unpatched.failing("c", {"m1": "apt"})
    yield unpatched.skipped("ssh", {"m1": "it is on hold"})
    yield unpatched.not_restarted("m1", ["kernel"], "no window")
    system_release = ReleaseRollout(2, "2.0", {}, "running", "", NOW)
    yield unpatched.halted_rollout("c", "stable", system_release, "m1 has failed")
    yield unpatched.blocked_rollout("c", "stable", system_release, {"m1": "db.service runs here"})
    yield unpatched.old_packages("c", ["m1"])
    yield unpatched.old_image("c", "stable", system_release)
    yield late_writes.of_late_writes("id", LateWrites("m1", NOW, NOW + 1, ("shop.db",), backup_at=NOW + 1))
    yield advice.slow_default()
    yield advice.draws_requests("tls:a.test", "a.service", "shop", ["b.test"])
    yield ingress.unreachable("shop.test", Copy("a.service", "shop"), ["m1"])
    timer = parser.load_timer("backup.shop.timer", "[Timer]\nOnCalendar=daily\n")
    yield from (overdue_backups.overdue(timer, "", is_started, NOW) for is_started in (True, False))
    for state in heartbeat.State:
        yield from heartbeat.troubles_of(heartbeat.HeartbeatStatus(state), "c")
    yield advice.failing_target("mail", "refused")
    yield advice.no_memory_limit(["a.service"], "shop")
    yield from (advice.no_backup("/var/lib/db", "m1", False), advice.no_health_check("a.service", "shop"))


def parse(words: list[str]) -> None:
    """Let the command line check a command without running it."""
    command: Any = cli
    while isinstance(command, click.Group):
        name, *words = words
        command = command.get_command(click.Context(command), name)
        assert command is not None, name
    command.make_context("argosy", words)


def test_every_command_is_one_of_the_command_line(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    blanks = {"FILE": str(tmp_path / "file"), "PATH": str(tmp_path), "ROLE": "reader"}
    blanks["/etc/argosy/host.toml"] = blanks["FILE"]
    found, on_machines = list(everything()), ("systemctl", "timedatectl", "journalctl", "apt-get")
    assert {one.kind for one in found if hasattr(one, "kind")} == set(Kind) == set(CHECK_OF)
    for command in {part for one in found for text in (one.fix, one.details) for part in text.split(" && ") if part}:
        program, *words = shlex.split(command)
        if program not in on_machines:
            assert program == "argosy"
            parse([blanks.get(word, word) for word in words])
    assert all(one.fix_on for one in found if one.fix.startswith(on_machines))


@pytest.mark.parametrize(
    ("result", "lasting", "pause", "loops"),
    [("exit-code", 1, 600, True), ("success", 1, 1, True), ("success", 1, 3600, False), ("signal", DAY, 1, False)],
)
def test_a_loop_is_short_runs_that_fail_or_follow_quickly(
    result: str, lasting: float, pause: float, loops: bool
) -> None:
    assert (units.of_state(COPY, restarted(result, lasting, pause), NOW) is not None) == loops


def test_images_are_pruned_only_where_that_can_help() -> None:
    def fixes(*uses: str) -> set[str]:
        disk = Disk("/srv", uses, 100, 0, 1.0)
        [full] = machines.of_problems("id", "m1", [space.problem([disk])], False)
        return {full.fix, machines.disk_low("id", "m1", disk).fix}

    assert fixes("volumes") == {"argosy volume move VOLUME MACHINE"}
    assert fixes("volumes", "engine") == {"argosy image prune"}
    [unable] = advice.of_quorum(advice.Voters(0, "abc", "", "c", ""))  # its store may be damaged
    assert "prune" not in unable.fix


def test_a_damaged_store_is_repaired_with_the_settings_of_the_service() -> None:
    service = (Path(__file__).parents[3] / "deploy/argosy.service").read_text()
    start = next(line for line in service.splitlines() if line.startswith("ExecStart=")).partition("/bin/")[2]
    [damaged] = machines.of_problems("id", "m1", ["store damaged: why"], True)
    assert damaged.fix == f"systemctl stop argosy && {start} --resync"


def test_a_backup_has_failed_until_a_run_succeeds() -> None:
    again = replace(restarted("exit-code", 1, 1), sub="start")
    assert (found := units.of_backup(COPY, "WithVolumes=db\n", again)) and found.name == "db"
    assert units.of_backup(COPY, "", replace(again, active="inactive", result="success")) is None


def test_a_failed_release_counts_for_a_day_unless_none_is_live() -> None:
    assert releases.of_app("shop", AppRecord((LIVE, BAD), 1), NOW + DAY) is None
    assert releases.of_app("shop", AppRecord((LIVE, replace(BAD, failure=CANCELED)), 1), NOW) is None
    assert releases.of_app("shop", AppRecord((LIVE, BAD, Release(3, "ann", NOW, {})), 1), NOW) is not None
    found = releases.of_app("shop", AppRecord((BAD,)), NOW + DAY)
    assert found is not None and found[0].severity is Severity.CRITICAL


def test_a_first_order_is_no_trouble_until_it_fails() -> None:
    assert certificate(State.PROVISIONAL, "internal", order="") is None
    assert certificate(State.PROVISIONAL, "internal").id == certificate(State.FAILING).id


def test_a_long_round_trip_neither_blames_nor_clears_a_clock() -> None:
    assert links.reading(100.0, 100.4, 0.8) == pytest.approx((0.0, 0.4))
    readings = {"a": Reading(0, 0), "b": Reading(0.01, 0.01), "far": Reading(1.2, 0.9), "wrong": Reading(3, 0.9)}
    problems, unknown = links.of_clocks(readings)
    assert [problem.machine for problem in problems] == ["wrong"] and unknown == ["far"]


def test_a_version_that_an_agent_has_invented_is_reported() -> None:
    (problem,) = advice.of_versions([MACHINE, replace(MACHINE, name="a1", argosy="x.²")])
    assert problem.reason.startswith("a1 has")


def test_a_check_is_fine_only_if_all_of_it_was_made() -> None:
    findings = Findings()
    findings.made(Check.UNITS)
    findings.made(Check.QUORUM)
    findings.add_troubles(Troubles([], unchecked={Kind.UNIT_FAILED: "not yet"}))
    assert [check for check, outcome in findings.report("c").checks.items() if outcome is Outcome.OK] == [Check.QUORUM]
    findings.skip_rest("too old")
    assert {gap.check for gap in findings.report("c").unchecked} == set(Check) - {Check.QUORUM}


def test_a_failure_before_the_main_process_has_a_reason() -> None:
    trouble = units.of_state(COPY, FAILED, NOW)
    assert trouble is not None and "ExecStartPre=" in trouble.reason


def test_a_refused_version_is_repaired_on_the_old_machine() -> None:
    """A restart of the voter that reports it would cost the quorum, because the refused one is missing already."""
    (refusal,) = machines.of_problems("id", "m1", ["version refused: why"], False)
    (gap,) = advice.of_versions([replace(MACHINE, argosy="0.12.0"), replace(MACHINE, name="a1", argosy="0.10.0")])
    assert refusal.fix == gap.fix == "argosy machine add HOST --package FILE"
