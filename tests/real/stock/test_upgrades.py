"""Upgrades, reboots and security updates of three voters under systemd and dpkg.  The tests are steps, in order."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.cli.provision.package import describe
from argosy_core.rules.version import VERSION

from ...waiting import PATIENCE_S, wait_until
from . import StockSite, missing, packages, security_updates
from .serving import await_site, serving_site, under_load

pytestmark = [pytest.mark.timeout(3600)]
INSTALLED = """dpkg-query --show --showformat='${Status} ${Version} ${Argosy-Build}' argosy; dpkg --audit
cksum /opt/argosy/bin/argosy /lib/systemd/system/argosy.service /etc/argosy/host.toml; ls /opt /opt/argosy/lib
find /etc/systemd/system -name 'argosy-upgrade*' -o -name trial.conf"""
#: The interpreter of the host process, and the command line of the fence that it has started.
RUNNING = """pid() { systemctl show --value --property=MainPID "$1"; }
readlink "/proc/$(pid argosy.service)/exe"; tr '\\0' ' ' <"/proc/$(pid argosy-fence.service)/cmdline"
"""
OLD_CODE = "/opt/argosy/lib/python3.11/site-packages/runners/systemd"
NEW_CODE = "/opt/argosy/lib/python3.15/site-packages/argosy/drivers/systemd"
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
#: An upgrade is refused if a machine needs half of the start timeout to load Argosy, as a busy one may.
PATIENT = "--start-timeout=300"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[StockSite]:
    if reason := missing():
        pytest.skip(reason)
    with serving_site(tmp_path_factory.mktemp("upgrades")) as made:
        yield made


def on_each(site: StockSite, script: str) -> list[str]:
    return [machine.ok("sh", "-ec", script).strip() for machine in site.machines.values()]


def assert_settled(site: StockSite) -> None:
    assert not site.json("lock", "status")[0]["holders"] and site.json("cluster", "status")["quorum_margin"] == 1
    assert {row["state"] for row in site.json("machine", "list")} == {"ready"}
    await_site(site)


def assert_runs(site: StockSite, code: str) -> None:
    """A host finds the fence beside its own modules, so that path tells which code it has loaded."""
    for said in on_each(site, RUNNING):
        interpreter, fence = said.splitlines()
        # After a rollback, dpkg replaces the running interpreter with its copy, so the link ends with "(deleted)".
        assert code in fence and interpreter.startswith(f"/opt/argosy/bin/{Path(code).parts[4]}"), said


def rolls_back(site: StockSite, *command: str | Path) -> str:
    before = on_each(site, INSTALLED)
    with under_load(site) as seen:
        done = site.argosy(*command)
    print(done.stderr, seen)
    assert done.returncode == 1 and "was rolled back" in done.stderr and done.stderr.count(": copying") == 1
    assert on_each(site, INSTALLED) == before
    assert seen.requests and not seen.failures and not seen.restarted
    assert_settled(site)
    return done.stderr


def test_machine_add_with_a_package_that_exits_returns_to_the_previous_release(site: StockSite) -> None:
    assert "this build is broken" in rolls_back(
        site, "machine", "add", "--package", packages.broken(), *site.destinations
    )
    assert_runs(site, OLD_CODE)


def test_a_good_upgrade_disturbs_nothing(site: StockSite) -> None:
    settings, build = on_each(site, "cat /etc/argosy/host.toml"), describe(packages.current()).build
    with under_load(site) as seen:
        done = site.json("cluster", "upgrade", PATIENT)
    print(seen)
    assert [row["argosy"] for row in done["machines"]] == [VERSION] * 3 and Path(done["snapshot"]).stat().st_size
    assert on_each(site, "cat /opt/argosy/build") == [build] * 3
    assert on_each(site, "cat /etc/argosy/host.toml") == settings
    assert seen.requests and not seen.failures and not seen.restarted
    assert_settled(site)
    assert_runs(site, NEW_CODE)
    assert site.json("cluster", "upgrade")["upgraded"] == []
    assert "is a downgrade" in site.argosy("cluster", "upgrade", "--package", packages.previous()).stderr


def test_a_downgrade_disturbs_nothing_and_the_upgrade_can_be_repeated(site: StockSite) -> None:
    for package, code in ((packages.previous(), OLD_CODE), (packages.current(), NEW_CODE)):
        with under_load(site) as seen:
            site.ok("cluster", "upgrade", PATIENT, "--force", "--package", package)
        print(seen)
        assert seen.requests and not seen.failures and not seen.restarted
        assert_settled(site)
        assert_runs(site, code)


def test_a_host_that_freezes_after_it_has_taken_its_lease_is_rolled_back(site: StockSite) -> None:
    hook = "lambda event, args, seen=[]: event == 'open' and str(args[0]).endswith('/lease') and args[2] & os.O_WRONLY"
    hook += " and (seen.append(1) or len(seen) > 3) and os.kill(os.getpid(), signal.SIGSTOP)"
    package = packages.variant("freezing", f"import os, signal, sys; sys.addaudithook({hook})")
    # The rollback waits for the start timeout, so that stays short, even if this machine is slow to load Argosy.
    assert "has not renewed its lease" in rolls_back(site, "cluster", "upgrade", "--force", "--package", package)


def test_machines_install_security_updates_and_reboot_after_those_of_the_engine(site: StockSite) -> None:
    for name, package in {"m1": "library", "m2": "docker-ce"}.items():
        security_updates.install(site.machines[name], package)
        security_updates.offer(site.machines[name], package, 2)
    boots = on_each(site, BOOT_ID)
    site.ok("release", "policy", "--commit-after=2s")
    site.ok("machine", "updates", "enable", "--soak=1s")

    def outcome() -> str:
        done = site.argosy("machine", "updates")
        return (
            done.stdout + done.stderr
            if any(f" is {end}" in done.stdout for end in ("done", "halted")) or "failed" in done.stderr
            else ""
        )

    print(said := wait_until("the round ends", outcome, 4 * PATIENCE_S, look_s=5))
    assert " is done" in said
    assert on_each(site, "dpkg-query --show library docker-ce || true") == ["library\t2", "docker-ce\t2", ""]
    assert [one in boots for one in on_each(site, BOOT_ID)] == [True, False, True]
    assert_settled(site)
    site.ok("machine", "updates", "disable")
    wait_until("apt is as before", lambda: "Periodic::Unattended" not in "".join(on_each(site, "apt-config dump")))


def test_the_doctor_names_a_pending_reboot_and_the_leader_reboots(site: StockSite) -> None:
    leader, boots = site.json("cluster", "status")["leader"], on_each(site, BOOT_ID)
    site.machines[leader].ok("touch", "/run/reboot-required")
    site.ok("release", "policy", "--commit-after=3s")  # the hosts look at once
    wait_until("the doctor knows", lambda: f"argosy machine reboot {leader}" in site.argosy("doctor", "--json").stdout)
    site.ok("machine", "reboot", leader)
    assert [one not in boots for one in on_each(site, BOOT_ID)] == [name == leader for name in site.machines]
    assert_settled(site)


def test_a_machine_that_loses_power_while_dpkg_unpacks_rolls_back_without_the_client(site: StockSite) -> None:
    machine, before = site.machines["m3"], on_each(site, INSTALLED)
    command = site.command("argosy", "cluster", "upgrade", PATIENT, "--package", packages.broken(), machine.destination)
    with subprocess.Popen(command, stdin=subprocess.DEVNULL) as client:
        wait_until("dpkg unpacks", lambda: "install ok installed" not in machine.ok("dpkg-query", "--status", "argosy"))
        machine.power_off()
        machine.power_on()
        machine.await_boot()
        client.wait(PATIENCE_S)
    wait_until("the end", lambda: "inactive" in machine.run("systemctl", "is-active", "argosy-upgrade").stdout)
    assert machine.ok("cat", "/opt/argosy.upgrade/state") == "rolled-back the trial was interrupted\n"
    site.ok("cluster", "upgrade", PATIENT)
    assert on_each(site, INSTALLED) == before
    assert_settled(site)


def test_machine_add_repairs_a_cluster_without_a_quorum_with_an_older_package(site: StockSite) -> None:
    dead = list(site.machines.values())[:2]
    for machine in dead:
        machine.ok("sh", "-c", "sed -i '2i raise SystemExit(1)' /opt/argosy/bin/argosy; systemctl restart argosy")
    site.ok("machine", "add", "--package", packages.previous(), *(machine.destination for machine in dead))
    wanted = [describe(packages.previous()).version] * 2 + [VERSION]
    assert [row["version"] for row in site.json("machine", "list")] == wanted
    await_site(site)
