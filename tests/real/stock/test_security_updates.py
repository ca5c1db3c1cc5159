"""Three stock machines patch themselves with apt, unattended-upgrades and needrestart.  The tests are steps, in order."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing

import pytest

from actors.operator.verbs import machine as machine_verbs
from argosy.cli.session import ClientSession

from ...waiting import PATIENCE_S, wait_until
from . import StockSite, missing, packages
from .machine import StockMachine
from .security_updates import install, offer, offer_repacked
from .serving import await_site, serving_site, under_load

pytestmark = [pytest.mark.timeout(3600)]
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
HOST_PID = "systemctl show --value --property=MainPID argosy"
PROXY_FILES = "for pid in $(pgrep -f 'haproxy .*-S unix@'); do readlink /proc/$pid/exe; done | grep haproxy"
IMPATIENCE = """import argosy_core.rules.updates.rounds as r; r.REST_S = 0.0; r.RETURN_S = 300.0
import argosy.drivers.machine.distribution as d; d._SEARCH_S = 120"""
#: Docker goes on answering with this runc, but starts no container.
BREAK_RUNC = """mv usr/sbin/runc usr/sbin/runc.real
printf '#!/bin/sh\\ncase "$*" in *" create "*) exit 1;; esac\\nexec /usr/sbin/runc.real "$@"\\n' >usr/sbin/runc
chmod +x usr/sbin/runc"""


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[StockSite]:
    if reason := missing():
        pytest.skip(reason)
    package = packages.variant("impatient", IMPATIENCE)
    with serving_site(tmp_path_factory.mktemp("patches"), package, docker=True) as made:
        made.ok("release", "policy", "--commit-after=2s", "--trial-limit=60s")
        yield made


def on_each(site: StockSite, script: str) -> list[str]:
    return [machine.ok("sh", "-ec", script).strip() for machine in site.machines.values()]


def version(machine: StockMachine, package: str) -> str:
    return machine.ok("dpkg-query", "--show", "--showformat=${Version}", package)


def await_round(site: StockSite, after: int, reason: str = "") -> machine_verbs.RoundStatus:
    """Wait until a later round than ``after`` has ended, or shows this reason."""
    session = ClientSession(str(site.context))
    seen = []

    def look() -> machine_verbs.RoundStatus | None:
        updates = session.try_fetch(machine_verbs.UPDATES.query(), 10.0)
        status = updates.round
        if status not in seen:
            seen.append(status)
            print(status, [row.distribution and row.distribution.outdated for row in updates.machines])
        if problems := [
            row.distribution.problem for row in updates.machines if row.distribution and row.distribution.problem
        ]:
            pytest.fail(str(problems))
        is_reached = status.state != "running" or (reason and reason in status.reason)
        return status if status.number > after and is_reached else None

    with site.on_workstation(), closing(session.client()):
        return wait_until("the round", look, 8 * PATIENCE_S, look_s=1)


def run_round(site: StockSite) -> machine_verbs.RoundStatus:
    """Let the machines search now, and wait for the end of the round."""
    last = site.json("machine", "updates", "disable")["round"]["number"]
    wait_until("apt is as before", lambda: "99argosy" not in "".join(on_each(site, "ls /etc/apt/apt.conf.d")))
    site.ok("machine", "updates", "enable", "--soak=1s")
    return await_round(site, last)


def problems(site: StockSite) -> dict[str, str]:
    report = json.loads(site.argosy("doctor", "--json").stdout)
    return {problem["id"]: problem["reason"] for problem in report["problems"]}


def test_a_round_reloads_haproxy_and_installs_the_soaked_version_before_a_later_one(site: StockSite) -> None:
    machines = list(site.machines.values())
    for machine in machines:
        for package in ("library", "edited", "held"):
            install(machine, package)
            offer(machine, package, 2)
        machine.ok("sh", "-ec", "echo mine >>/etc/edited.conf; apt-mark hold held")
        offer_repacked(machine, "haproxy", "fix1", "printf fixed >>usr/sbin/haproxy")
    boots = on_each(site, BOOT_ID)
    with under_load(site) as seen:
        site.ok("machine", "updates", "enable", "--soak=1h")
        assert await_round(site, 0, "must run for").state == "running"
        assert sum(version(machine, "library") == "2" for machine in machines) == 1
        assert "differ from those of" in site.ok("machine", "updates")
        for machine in machines:
            offer(machine, "library", 3)
        site.ok("machine", "updates", "--soak=1s")
        assert await_round(site, 1).state == "done"
    assert seen.requests and not seen.failures and not seen.restarted
    assert on_each(site, BOOT_ID) == boots
    assert all(version(machine, "haproxy").endswith("+fix1") for machine in machines)
    assert set(" ".join(on_each(site, PROXY_FILES)).split()) == {"/usr/sbin/haproxy"}
    assert all(on_each(site, "grep 'status installed library:all 2' /var/log/dpkg.log"))
    assert all(version(machine, "library") == "3" for machine in machines)
    shown = site.argosy("machine", "updates")
    print(shown.stdout, shown.stderr)
    assert "the machines are alike" in shown.stdout


def test_skipped_updates_are_reported(site: StockSite) -> None:
    found = problems(site)
    assert "m1: its configuration file was edited" in found["updates-overdue/skipped/edited"]
    assert "m1: it is on hold" in found["updates-overdue/skipped/held"]
    assert on_each(site, "cat /etc/edited.conf") == ["default 1\nmine"] * 3


def test_a_new_libc_reboots_only_the_machine_whose_services_can_move(site: StockSite) -> None:
    unit = site.folder / "pinned.service"
    unit.write_text("[Service]\nExecStart=/bin/sleep infinity\n[X-Fleet]\nMachineID=m1\n")
    site.ok("unit", "start", unit)
    pinned = site.machines["m1"]
    for name in ("m1", "m2"):
        site.machines[name].ok("sh", "-ec", "cd /usr/lib/*-linux-gnu; cp -p libc.so.6 new; mv new libc.so.6")
        offer(site.machines[name], "library", 4)
    boots = on_each(site, BOOT_ID)
    host = pinned.ok("sh", "-c", HOST_PID)
    service = pinned.ok("pgrep", "-f", "^/bin/sleep infinity")
    assert run_round(site).state == "done"
    assert [boot in boots for boot in on_each(site, BOOT_ID)] == [True, False, True]
    assert pinned.ok("sh", "-c", HOST_PID) != host
    assert pinned.ok("pgrep", "-f", "^/bin/sleep infinity") == service
    found = problems(site)
    assert "would stop pinned.service" in found["updates-overdue/restart/m1"]
    assert "updates-overdue/restart/m2" not in found
    await_site(site)


def test_a_container_runtime_that_fails_stops_at_one_machine(site: StockSite) -> None:
    for machine in site.machines.values():
        offer_repacked(machine, "runc", "bad1", BREAK_RUNC)
    assert run_round(site).state == "halted"
    [harmed] = [machine for machine in site.machines.values() if version(machine, "runc").endswith("+bad1")]
    harmed.ok("docker", "info")
    assert [row["state"] for row in site.json("machine", "list")].count("quarantined") == 1
    reason = problems(site)["reboots-halted"]
    assert harmed.name in reason and f"runc {version(harmed, 'runc')}" in reason
    await_site(site)

    report = json.loads(site.argosy("doctor", "--json").stdout)
    [remedy] = [problem["remedy"] for problem in report["problems"] if problem["id"] == "reboots-halted"]
    way_back = remedy.partition("all others: ")[2].partition(" . ")[0]
    harmed.ok("sh", "-ec", f"yes | {{ {way_back}; }}")
    assert not version(harmed, "runc").endswith("+bad1") and harmed.ok("apt-mark", "showhold", "runc").split()
    site.ok("machine", "reboot", "--cancel")
    site.ok("--timeout", "600", "machine", "reboot", harmed.name)
    assert "quarantined" not in [row["state"] for row in site.json("machine", "list")]
    harmed.ok("apt-mark", "unhold", "runc")


def test_a_haproxy_that_fails_halts_the_round_and_the_old_one_goes_on_serving(site: StockSite) -> None:
    for machine in site.machines.values():
        machine.ok("rm", "-f", "/srv/security/runc.deb")
        machine.ok("sh", "-c", "dpkg --install /srv/repository/runc_*.deb")
        # Without its script, the package installs although Debian's own service cannot start.
        offer_repacked(machine, "haproxy", "fix2", "cp /bin/false usr/sbin/haproxy; rm DEBIAN/postinst")
        site.ok("machine", "undrain", machine.name)
    assert "the ingress could not be reloaded" in run_round(site).reason
    assert sum(version(machine, "haproxy").endswith("+fix2") for machine in site.machines.values()) == 1
    await_site(site)


def test_a_search_that_hangs_is_stopped_with_its_hook_and_reported(site: StockSite) -> None:
    machine = site.machines["m1"]
    site.ok("machine", "updates", "disable")
    wait_until("apt is as before", lambda: "99argosy" not in machine.ok("ls", "/etc/apt/apt.conf.d"))
    machine.ok("sh", "-ec", """echo 'APT::Update::Pre-Invoke { "sleep 86400"; };' >/etc/apt/apt.conf.d/50hang""")
    site.ok("machine", "updates", "enable")
    hook = wait_until("the hook", lambda: machine.ok("sh", "-c", "pgrep -fx 'sleep 86400' || true").strip())
    wait_until("the report", lambda: "it was stopped after" in str(problems(site)), 3 * PATIENCE_S, look_s=5)
    assert hook not in machine.ok("sh", "-c", "pgrep -fx 'sleep 86400' || true").split()
