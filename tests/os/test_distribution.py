"""A full cluster gets this release from ``cluster upgrade``, and then Debian 13 from the guide's commands.

The tests are the steps of one story.  The machines run under systemd-nspawn, so they mount volumes with FUSE.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator

import pytest

from argosy.cli.provision.package import describe
from argosy_core.rules.version import VERSION

from ..manual import READER, ROOT, commands
from ..real.stock import missing, packages, trees
from ..real.stock.full_cluster import NEVER_DUE, STEP_S, FullCluster, full_cluster
from ..real.stock.machine import StockMachine
from ..waiting import wait_until

pytestmark = [pytest.mark.boots, pytest.mark.timeout(2700)]
GUIDE = ROOT / "docs/guides/distribution-upgrade.md"
#: The answers of a reader who accepts each default.
UNATTENDED = (
    b'APT::Get::Assume-Yes "true";\nDpkg::Options { "--force-confdef"; "--force-confold"; };\nDpkg::Use-Pty "0";\n'
)
STARTS = "docker ps -q | xargs -r docker inspect --format '{{.Name}} {{.Id}} {{.State.StartedAt}}'"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[FullCluster]:
    assert not missing()
    with full_cluster(tmp_path_factory.mktemp("distribution")) as made:
        yield made


def on_each(cluster: FullCluster, script: str) -> set[str]:
    return {line for machine in cluster.site.machines.values() for line in machine.ok("sh", "-c", script).splitlines()}


def versions(cluster: FullCluster) -> set[str]:
    return {row["argosy"] for row in cluster.site.json("machine", "list")}


def follow_guide(cluster: FullCluster, machine: StockMachine) -> None:
    shutil.copytree(trees.upgrade_repository(machine.tree, "trixie", "docker-cli"), machine.process / "root/srv/trixie")
    machine.write("/etc/apt/sources.list", b"deb [trusted=yes] file:/srv/bookworm ./\n")
    machine.write("/etc/apt/apt.conf.d/90answers", UNATTENDED)
    has_address = cluster.provider.holder == machine.name
    backups = cluster.backups()
    with cluster.visited() as visitors:
        for command in commands(GUIDE):
            if command.machine == READER:
                cluster.argosy(*command.text.replace("alpha", machine.name).split()[1:])
            else:
                done = cluster.site.run("ssh", machine.destination, f"DEBIAN_FRONTEND=noninteractive {command.text}")
                print(f"{machine.name}# {command.text}\n{done.stdout}{done.stderr}")
                assert done.returncode == 0
        cluster.provider.connect(machine)
        cluster.await_health()
    assert machine.ok("python3", "--version").startswith("Python 3.13.")
    for service in ("web", "shared"):  # They have two instances each.
        assert len(visitors[service].failures) <= has_address, "only the address's move breaks the open connection"
    wait_until("a backup on the previous release's schedule", lambda: cluster.backups() - backups, STEP_S, look_s=5)


def move_metadata_server(cluster: FullCluster, machine: StockMachine) -> None:
    """Make a machine's metadata server the active one.  The monitors pass over a frozen standby."""
    own = machine.ok("pgrep", "-a", "ceph-mds").split()[-1]

    def serves() -> bool:
        dump = cluster.ceph(machine, "fs dump")
        (ranked,) = dump["filesystems"][0]["mdsmap"]["info"].values()
        is_other = ranked["name"] != own
        for name in {one["name"] for one in dump["standbys"]} - {own}:
            cluster.ceph(machine, f"mds freeze {name} {str(is_other).lower()}")
        if is_other:
            cluster.ceph(machine, f"mds fail {ranked['name']}")
        return not is_other and ranked["state"] == "up:active"

    wait_until(f"the metadata server of {machine.name}", serves, look_s=2)


def test_cluster_upgrade_restarts_no_container_and_fails_no_request(cluster: FullCluster) -> None:
    assert versions(cluster) == {describe(packages.previous()).version}
    settings = cluster.site.ok("cluster", "export")
    assert "storage: block" in settings and "storage: shared" in settings and settings.count(NEVER_DUE) == 2
    with cluster.visited() as visitors:
        starts = on_each(cluster, STARTS)
        daemons = on_each(cluster, "pgrep -a '^ceph-(mon|osd|mds)'")
        cluster.argosy("cluster", "upgrade", "--start-timeout=300")
        assert "nothing to change" in cluster.argosy("app", "deploy", "till")
    assert versions(cluster) == {VERSION}
    assert len(starts) >= 8 and on_each(cluster, STARTS) == starts
    assert len(daemons) == 9 and on_each(cluster, "pgrep -a '^ceph-(mon|osd|mds)'") == daemons
    assert not [failure for visitor in visitors.values() for failure in visitor.failures]
    assert cluster.site.ok("cluster", "export") == settings


def test_the_first_machine_is_upgraded(cluster: FullCluster) -> None:
    alpha = cluster.site.machines["alpha"]
    follow_guide(cluster, alpha)
    running = cluster.ceph(alpha, "versions")["overall"]
    assert {text.split()[-2]: count for text, count in running.items()} == {"pacific": 6, "reef": 3}


def test_the_old_machines_take_over_when_the_new_one_loses_power(cluster: FullCluster) -> None:
    """The new one has the block volumes and the active metadata server."""
    alpha = cluster.site.machines["alpha"]
    move_metadata_server(cluster, alpha)
    for verb in ("drain", "undrain"):
        for name in ("bravo", "charlie"):
            cluster.argosy("machine", verb, name)
    places = {row["unit"]: row["machine"] for row in cluster.site.json("unit", "list")}
    assert places["till-db.service"] == places["till-block.service"] == "alpha"
    cluster.await_health()
    with cluster.visited():
        alpha.power_off()
    alpha.power_on()
    alpha.await_boot()
    cluster.provider.connect(alpha)
    cluster.await_health()


@pytest.mark.parametrize("name", ["bravo", "charlie"])
def test_the_other_machines_are_upgraded(cluster: FullCluster, name: str) -> None:
    follow_guide(cluster, cluster.site.machines[name])


def test_the_storage_completes_its_upgrade(cluster: FullCluster) -> None:
    def required() -> str:
        return cluster.ceph(cluster.site.machines["alpha"], "osd dump")["require_osd_release"]

    wait_until("Ceph 18 is required", lambda: required() == "reef", STEP_S, look_s=5)
    assert "nothing to change" in cluster.argosy("app", "deploy", "till")
    # The project has obstacles of its own: published ports, and images that were not pushed.
    obstacles = cluster.site.json("app", "status", "till")["survival"]["obstacles"]
    assert {obstacle["kind"] for obstacle in obstacles} <= {"published-port", "image"}, obstacles
