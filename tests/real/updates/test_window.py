"""Real hosts and clients of 0.10.0 meet this version, and neither side changes the other."""

from __future__ import annotations

import json

import pytest

from argosy_core.rules.version import VERSION

from ...previous import FORMAT_0_10, PREVIOUS, install_previous
from ...waiting import wait_until
from ..cluster import alive, port_offset, run_argosy
from .test_upgrade import AGENT, VOTERS, MixedCluster, fill, mixed

__all__ = ["mixed"]

REFUSAL = f"Argosy 0.10.0 and {VERSION} cannot share a cluster"
of_0_10 = pytest.mark.parametrize("mixed", [FORMAT_0_10], ids=["0.10.0"], indirect=True)


def await_log(cluster: MixedCluster, machine: str, text: str) -> None:
    wait_until(f"{machine} to log {text!r}", lambda: text in (cluster.dir / machine / "host.log").read_text())


def versions(cluster: MixedCluster) -> dict[str, str]:
    return {row["name"]: row["argosy"] for row in cluster.ask("machine.list")}


@of_0_10
def test_this_version_stays_out_of_a_cluster_of_0_10(mixed: MixedCluster) -> None:
    check = fill(mixed)
    for endpoint in (mixed.transport(1), f"unix://{mixed.dir}/m1/argosy.sock"):
        refused = mixed.argosy("--endpoint", endpoint, "unit", "destroy", "on-m1")
        assert refused.returncode == 1 and "use the client of 0.11.0" in refused.stderr

    token = mixed.by_previous("cluster", "token").strip()
    joining = ("--name", "m5", "--join", mixed.transport(1), "--token", token, "--data-dir", str(mixed.home / "m5"))
    with port_offset(1) as offset:
        ports = ("--transport", f"127.0.0.1:{7001 + offset}", "--client", f"127.0.0.1:{4001 + offset}")
        assert "first upgrade to 0.11.0" in run_argosy(mixed.home, "start", *joining, *ports).stderr

    for machine in ("m3", AGENT):
        mixed.stop_host(machine)
        mixed.local("boot", machine)
        await_log(mixed, machine, f"because {REFUSAL}")
        assert versions(mixed) == dict.fromkeys(mixed.names(), "0.10.0")
        mixed.roll_back(machine)
    check()


@of_0_10
def test_machines_that_have_missed_an_upgrade_of_all_at_once_are_refused_until_theirs(mixed: MixedCluster) -> None:
    check = fill(mixed)
    pids = mixed.pids()
    for machine in mixed.names():
        mixed.stop_host(machine)
    for machine in ("m1", "m2"):
        mixed.local("boot", machine)
    wait_until("the cluster to work without the others", lambda: versions(mixed)["m2"] == VERSION)

    for machine in ("m3", AGENT):
        mixed.by_previous("local", "boot", machine, "--dir", str(mixed.dir))
        await_log(mixed, machine, REFUSAL)
    wait_until("the problem", lambda: "version refused" in mixed.ok("machine", "list"))
    assert "install that version there directly" in json.dumps(json.loads(mixed.argosy("doctor", "--json").stdout))
    assert all(map(alive, pids.values()))

    for machine in ("m3", AGENT):
        mixed.stop_host(machine)
        mixed.local("boot", machine)
    mixed.await_started(AGENT, VERSION)
    wait_until("the problem to end", lambda: "version refused" not in mixed.ok("machine", "list"))
    check()


@of_0_10
def test_a_host_is_judged_by_what_it_runs_and_not_by_its_record(mixed: MixedCluster) -> None:
    """Each stored record still names 0.10.0 when the hosts of 0.11.0 and of this version first meet."""
    for machine in mixed.names():
        mixed.stop_host(machine)
    mixed.previous = install_previous(mixed.home / "between", PREVIOUS)
    mixed.local("boot", VOTERS[0])
    for machine in (VOTERS[1], AGENT):
        mixed.by_previous("local", "boot", machine, "--dir", str(mixed.dir))
    expected = {"m1": VERSION, "m2": "0.11.0", "m3": "0.10.0", AGENT: "0.11.0"}
    wait_until("both versions to work together", lambda: versions(mixed) == expected)
