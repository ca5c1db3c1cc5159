"""An upgrade of the package replaces the Python of the shims, fences and resolvers that are running.

The tests are steps, in order.
"""

import re
import subprocess

import pytest

from argosy.cli.provision.package import describe
from argosy_core.rules.version import VERSION

from ... import docker_compose
from ...waiting import PATIENCE_S, wait_until
from ..network import images
from . import missing, packages, stock_site
from .serving import await_site, serve, under_load

pytestmark = [pytest.mark.timeout(3600)]
#: The machine on which shims run the units, instead of systemd.
WITH_SHIMS = "m3"
#: Each caller exits at the first lookup or request that fails, which shows as a new container.
PROJECT = f"""
services:
  api:
    image: {images.MUSL}
    pull_policy: never
    restart: always
    command: probe serve 80 api
    deploy: {{replicas: 3}}
    healthcheck: {{test: probe get 127.0.0.1 80, interval: 5s}}
  caller:
    image: {images.MUSL}
    pull_policy: never
    restart: always
    command: [sh, -c, "while probe get api 80 >/dev/null; do sleep 0.3; done"]
    deploy: {{mode: global}}
    depends_on: {{api: {{condition: service_healthy}}}}
"""
FENCED = f"[Container]\nImage={images.MUSL}\nPull=never\nExec=probe serve 80 fenced\n[X-Fleet]\nMachineID=%s\n"
PROCESS = "[Service]\nExecStart=/bin/sleep 99999\n[X-Fleet]\nMachineID=%s\n"
STOPS = "[X-Argosy]\nOnPartition=stop\n"
PROGRAMS = re.compile(r"(?:runners|drivers)[/.](shim|systemd|container_guard|resolver)")
LIST = 'for p in $(pgrep -f "^/opt/argosy/bin/python"); do echo $p $(readlink /proc/$p/exe) $(cat /proc/$p/cmdline | tr "\\0" " "); done'


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    if reason := missing():
        pytest.skip(reason)
    folder = tmp_path_factory.mktemp("running")
    with stock_site(folder, dict.fromkeys(("m1", "m2", "m3"), "bookworm"), docker=True) as site:
        site.variables["ARGOSY_COMPOSE"] = str(docker_compose.program())
        for machine in site.machines.values():
            load = machine.command("docker", "import", "-", images.MUSL)
            subprocess.run(load, input=images.archive(images.MUSL), check=True)
        site.machines[WITH_SHIMS].write(
            "/etc/systemd/system/argosy.service.d/shims.conf", b"[Service]\nEnvironment=ARGOSY_SUPERVISOR=built-in\n"
        )
        (folder / "calls").mkdir()
        (folder / "calls/compose.yaml").write_text(PROJECT)
        with site.previous_client():
            serve(site, packages.previous())
            site.ok("app", "deploy", folder / "calls")
            for name in site.machines:
                for file, text in {f"fenced-{name}.container": FENCED, f"sleeper-{name}.service": PROCESS}.items():
                    (folder / file).write_text(text % name + STOPS)
                    site.ok("unit", "start", folder / file)
        yield site


def programs(site):
    """Return the kind of each of those processes, by its machine and its id."""
    rows = (
        (name, line) for name, machine in site.machines.items() for line in machine.ok("sh", "-c", LIST).split("\n")
    )
    return {(name, line.split()[0]): found[1] for name, line in rows if (found := PROGRAMS.search(line))}


def change_package(site, version, *options):
    before = programs(site)
    assert set(before.values()) == {"shim", "systemd", "container_guard", "resolver"}
    with under_load(site) as seen:
        site.ok("cluster", "upgrade", "--start-timeout=300", *options)
    after = programs(site)
    print(seen, before, after, sep="\n")
    assert [row["version"] for row in site.json("machine", "list")] == [version] * 3
    assert seen.requests and not seen.failures and not seen.restarted
    assert {place for place, kind in before.items() if kind == "shim"} <= after.keys()
    assert {(name, kind) for (name, _), kind in before.items()} == {(name, kind) for (name, _), kind in after.items()}


def test_an_upgrade_fails_no_request(site):
    change_package(site, VERSION)


def test_the_fences_still_stop_the_units_of_a_frozen_host(site):
    for name in (WITH_SHIMS, "m1"):
        machine = site.machines[name]

        def running(machine=machine):
            return machine.run("pgrep", "-af", "sleep 99999|probe serve 80 fenced").stdout

        wait_until("its units", lambda: "fenced" in running() and "sleep" in running())
        machine.ok("systemctl", "kill", "--kill-who=main", "--signal=STOP", "argosy")
        wait_until("the end of its units", lambda: not running(), 2 * PATIENCE_S, look_s=1)
        machine.run("systemctl", "kill", "--kill-who=main", "--signal=CONT", "argosy")
        wait_until("its return", lambda: site.json("cluster", "status")["quorum_margin"] == 1, look_s=1)
        wait_until("its units", lambda: "fenced" in running() and "sleep" in running(), look_s=1)


def test_a_rollback_fails_no_request(site):
    await_site(site)
    change_package(site, describe(packages.previous()).version, "--package", packages.previous(), "--force")
