"""A downgrade names every service that it would harm, whichever version the hosts have."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from actors.local import identity
from actors.operator.commands.unit import listings
from cli.provision import upgrade
from cli.provision._downgrade import Downgrade
from cli.session import ClientSession
from fleet.updates._downgrade_harms import depending_on
from fleet.version import NAMED_MAX, VERSION

from ..files.site import open_site, until
from ..shell import SERVICE, Shell, open_shell
from ..units.test_kept_data import DATA, Case

CONTAINER = "[Container]\nImage=web:1\n"
KEYS = "[X-Argosy]\nKeys=/config/ read\n"
TIMER = "[Timer]\nOnCalendar=daily\n"


@pytest.fixture
def shell(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shell]:
    """One host, which announces the version that is the test's parameter."""
    monkeypatch.setattr(identity, "VERSION", getattr(request, "param", VERSION))
    monkeypatch.setattr(upgrade, "CHECK_S", 0.0)
    with open_shell(1) as opened:
        opened.world.run(2)
        yield opened


def submit(shell: Shell, files: dict[str, str]) -> None:
    shell.ask("unit.submit", {"files": [{"name": name, "content": content} for name, content in files.items()]})


def harms(present: str, wanted: str) -> list[str]:
    """Return the risks of this change of versions, without the general warnings."""
    installed = Mock(machine="" if present else "m1", version=present, load_s=0, is_compiled=False)
    member = upgrade.Member(Mock(), installed, Path("p"), wanted, is_current=False)
    risks = upgrade.Upgrade(ClientSession(timeout=1.0), print).risks([member])
    return [risk for risk in risks if "is a downgrade" not in risk]


@pytest.mark.parametrize("shell", ["0.10.0"], indirect=True)
def test_the_containers_that_0_9_would_kill_are_named(shell: Shell) -> None:
    files = dict.fromkeys(("api.container", "web@.container", "stopped.container"), CONTAINER + KEYS)
    files |= {"plain.container": CONTAINER, "host.container": f"{CONTAINER}Network=host\n{KEYS}"}
    submit(shell, {**files, "process.service": f"{SERVICE}\n{KEYS}"})
    shell.ask("unit.start", {"units": ["api", "web@1", "web@2", "plain", "host", "process"], "no_block": True})
    (harm,) = harms("0.10.0", "0.9.0")
    assert harm.startswith("0.9.0 kills containers") and harm.endswith("Keys=: api.service, web@.service")
    assert harms("", "0.9.0") == [harm], "the machine was not installed from a package"
    assert harms("0.10.0", VERSION) == harms("0.9.0", "0.8.0") == []


def test_the_containers_that_0_10_would_not_tell_the_members_are_named(shell: Shell) -> None:
    submit(shell, {"plain.container": CONTAINER, "db.container": CONTAINER + KEYS})
    shell.ask("unit.start", {"units": ["plain"], "no_block": True})
    assert harms(VERSION, "0.10.0") == []
    shell.ask("unit.start", {"units": ["db"], "no_block": True})
    (harm,) = harms(VERSION, "0.10.0")
    assert "Patroni demotes its primary" in harm and harm.endswith(": db.service")
    (harm,) = harms(VERSION, "0.9.0")
    assert harm.startswith("0.9.0 kills containers")


@pytest.mark.parametrize(
    ("shell", "wanted", "line"),
    [(VERSION, "0.10.0", "Keys=jobs/ read"), ("0.9.0", "0.7.0", "PreferSite=yes")],
    indirect=["shell"],
)
def test_every_unreadable_service_is_named_although_their_files_are_equal(shell: Shell, wanted: str, line: str) -> None:
    services = [*(f"s{number:02}.service" for number in range(2 * NAMED_MAX)), "web@.service"]
    submit(shell, {"plain.service": SERVICE} | dict.fromkeys(services, f"{SERVICE}\n[X-Argosy]\n{line}\n"))
    shell.ask("unit.start", {"units": ["web@1", "web@2"], "no_block": True})
    named = ", ".join(f"{line.partition('=')[0]}= in {service}" for service in services)
    (harm,) = harms(identity.VERSION, wanted)
    assert harm.endswith(f"{wanted} cannot read {named}; deploy them without those settings")


def test_the_launched_services_that_depend_on_a_harmed_one_are_named(shell: Shell) -> None:
    lines = {
        "db@": "[X-Argosy]\nKeys=jobs/ read",
        "api": "[X-Argosy]\nStartRequires=db@.service",
        "web@": "[X-Argosy]\nStartAfter=api.service",
        "sidecar": "[Unit]\nBindsTo=db@1.service",
        "stopped": "[X-Argosy]\nStartAfter=api.service",
        "tolerant": "[X-Argosy]\nServesWithout=api.service\nStartAfter=api.service",
        "later": "[Unit]\nAfter=db@1.service",
        "migrate": "Type=oneshot\n[X-Argosy]\nStartRequires=db@.service",
        "stack": "Type=oneshot\nRemainAfterExit=yes\nExecStop=/bin/true\n[Unit]\nBindsTo=db@1.service",
        "worker": "[X-Argosy]\nStartRequires=migrate.service",
        "nightly": "Type=oneshot\n[X-Argosy]\nStartRequires=db@.service",
    }
    submit(shell, {"nightly.timer": TIMER})
    submit(shell, {f"{name}.service": f"{SERVICE}\n{line}\n" for name, line in lines.items()})
    started = [
        "db@1",
        "api",
        "web@1",
        "web@2",
        "sidecar",
        "tolerant",
        "later",
        "migrate",
        "stack",
        "worker",
        "nightly.timer",
    ]
    shell.ask("unit.start", {"units": started, "no_block": True})
    unreadable, dependents = harms(VERSION, "0.10.0")
    assert "Keys= in db@.service" in unreadable
    named = "api.service, nightly.service, sidecar.service, stack.service, web@.service, worker.service"
    assert dependents.endswith(f": {named}")
    assert "rolls back" not in dependents, "a machine whose turn is over is not judged again"


def test_a_harmed_instance_does_not_hide_that_the_others_depend_on_a_harmed_service() -> None:
    files = [("web@1.service", f"{SERVICE}\n[X-Argosy]\nStartAfter=db.service\n"), ("api@1.service", SERVICE)]
    assert depending_on({"db.service", "web@2.service", "api@2.service"}, files) == ["web@.service"]


def test_each_instance_of_a_timer_has_its_job_named(shell: Shell) -> None:
    jobs = dict.fromkeys(("job-a.container", "job-b.container"), CONTAINER + KEYS)
    submit(shell, {**jobs, "each@.timer": f"{TIMER}Unit=job-%i.service\n"})
    shell.ask("unit.start", {"units": ["each@a.timer", "each@b.timer"], "no_block": True})
    (harm,) = harms(VERSION, "0.9.0")
    assert harm.endswith(": job-a.service, job-b.service")


def test_a_container_that_may_not_need_the_members_keeps_its_rollback(shell: Shell) -> None:
    submit(shell, {"db.container": CONTAINER + KEYS, "web.service": f"{SERVICE}\n[X-Argosy]\nStartAfter=db.service\n"})
    shell.ask("unit.start", {"units": ["db", "web"], "no_block": True})
    downgrade = Downgrade(ClientSession(timeout=1.0).try_fetch, VERSION, "0.10.0")
    (harm,) = downgrade.harms()
    assert "Patroni" in harm and not downgrade.harmed


def test_a_container_that_a_timer_starts_is_named(shell: Shell) -> None:
    submit(shell, {"report.container": CONTAINER + KEYS, "report.timer": TIMER})
    assert harms(VERSION, "0.9.0") == []
    shell.ask("unit.start", {"units": ["report.timer"], "no_block": True})
    (harm,) = harms(VERSION, "0.9.0")
    assert harm.endswith(": report.service")


@pytest.mark.parametrize("removed", ["brief", "db@1", "db@2"])
def test_a_unit_that_is_removed_meanwhile_hides_no_warning(
    shell: Shell, monkeypatch: pytest.MonkeyPatch, removed: str
) -> None:
    submit(shell, {"db@.container": CONTAINER + KEYS, "brief.service": SERVICE})
    shell.ask("unit.start", {"units": ["db@1", "db@2"], "no_block": True})
    relay = shell.relay

    def relay_and_remove(verb, arguments):
        answer = relay(verb, arguments)
        if verb == "unit.files":
            relay("unit.destroy", {"units": [removed]})
        return answer

    monkeypatch.setattr(shell, "relay", relay_and_remove)
    (harm,) = harms(VERSION, "0.10.0")
    assert harm.endswith(": db@.service")


def test_all_checks_share_one_time_for_retries(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    submit(shell, {"plain.service": SERVICE})
    slept = []
    monkeypatch.setattr(upgrade, "time", Mock(monotonic=lambda: sum(slept), sleep=slept.append))
    monkeypatch.setattr(upgrade, "CHECK_S", 4 * upgrade.AGAIN_S)
    monkeypatch.setattr(listings, "LISTED_MAX", 0)
    relay = shell.relay
    monkeypatch.setattr(shell, "relay", lambda verb, given: relay(verb, {"limit": "x"} if verb == "kv.ls" else given))
    (harm,) = harms(VERSION, "0.9.0")
    assert "could not be listed" in harm and upgrade.CHECK_S <= sum(slept) < 2 * upgrade.CHECK_S


def test_a_check_that_fails_hides_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(upgrade, "CHECK_S", 0.0)
    with open_shell(2) as shell:
        shell.world.run(2)
        submit(shell, {"plain.service": SERVICE})
        shell.ok("cluster", "voters", "--demote", "m2")
        until(shell, lambda: shell.ask("cluster.voters", {})["standby"] == ["m2"])
        monkeypatch.setattr(listings, "LISTED_MAX", 0)
        vote, failure = harms(VERSION, "0.10.0")
        assert "a vote" in vote and "could not be listed" in failure


def test_the_route_of_previews_is_named_although_none_runs() -> None:
    with open_site() as shell:
        Case(shell)
        route = "db=*.example.net,port=80,allow=10.0.0.0/8,header=x-notice:Don't share this"
        shell.ok("app", "previews", "shop", "--route", f"{route},hold=1min")
        (harm,) = harms(VERSION, "0.10.0")
        assert "'argosy app previews NAME --route'" in harm and harm.endswith(": hold for shop")
        shell.ok("app", "previews", "shop", "--route", route)
        assert harms(VERSION, "0.10.0") == []


@pytest.mark.parametrize("shell", ["0.10.0"], indirect=True)
def test_a_check_that_fails_is_a_risk_and_no_obstacle(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    submit(shell, {"plain.service": SERVICE})
    monkeypatch.setattr(listings, "LISTED_MAX", 0)
    (harm,) = harms("0.10.0", "0.9.0")
    assert "could not be listed" in harm and "listed_max" in harm


def test_a_route_option_is_named_and_not_its_whole_route(shell: Shell) -> None:
    route = "Route=web.example.com,hsts,hold=2min,finish=1min"
    submit(shell, {"web.service": f"{SERVICE}\n[X-Argosy]\nPort=http\n{route}\n"})
    (harm,) = harms(VERSION, "0.10.0")
    assert "cannot read the route option finish in web.service, the route option hold in web.service; deploy" in harm


def test_a_standby_is_named_until_the_voters_are_limited_to_one() -> None:
    def about_votes() -> list[str]:
        return [harm for harm in harms(VERSION, "0.10.0") if "argosy cluster voters 1" in harm]

    with open_shell(2) as shell:
        shell.world.run(2)
        assert not about_votes()
        shell.ok("cluster", "voters", "--demote", "m2")
        until(shell, lambda: shell.ask("cluster.voters", {})["standby"] == ["m2"])
        (harm,) = about_votes()
        assert harm.startswith("0.10.0 gives the standby m2 a vote")
        shell.ok("cluster", "voters", "1")
        assert not about_votes()


def test_a_restore_is_named_until_it_has_finished() -> None:
    with open_site() as shell:
        case = Case(shell)
        case.restored("aaaa", "--in-place", "--no-block")
        assert any(harm.endswith(f"these volumes are restored: {DATA}") for harm in harms(VERSION, "0.10.0"))
        until(shell, lambda: all(row["state"] == "ready" for row in shell.ask("volume.list", {})))
        assert harms(VERSION, "0.10.0") == []
