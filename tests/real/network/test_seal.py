"""Sealed containers work with each other, and no packet of theirs arrives anywhere else."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

import pytest

from argosy_core.rules.network.seal import refusal_in

from ...waiting import wait_until
from .escapes import Escapes, container
from .site import missing, running_site
from .test_container_networks import get

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]


@pytest.fixture(scope="module")
def escapes(tmp_path_factory) -> Iterator[Escapes]:
    with running_site(tmp_path_factory.mktemp("seal")) as site, closing(Escapes(site)) as escapes:
        escapes.start()
        yield escapes


def test_sealed_containers_reach_each_other_by_name_and_by_address(escapes):
    site = escapes.site
    assert get(site, "trial-web", "db").startswith("trial-db")
    assert get(site, "trial-db", "web").startswith("trial-web")
    assert get(site, "trial-web", escapes.address_of("trial-db")).startswith("trial-db")
    assert site[1].ok("curl", "-sS", f"http://{escapes.address_of('trial-web')}/").startswith("trial-web")
    assert site.inside("trial-web", "hostname").stdout == "front\n"


def test_the_log_names_what_was_refused(escapes):
    outside = escapes.site.network.addresses["op"]
    expected = {f"tcp {outside}:25", "name smtp.example.test", f"tcp {escapes.address_of('shop-db')}:80"}

    def refused():
        return {refusal_in(line) for line in escapes.site.ok("unit", "logs", "-n", "100", "trial-web").splitlines()}

    wait_until("all are logged", lambda: expected <= refused())
    assert not any(escapes.address_of("trial-db") + ":" in line for line in refused())
    assert escapes.site.inside("trial-web", "probe", "lookup", "shop-db.internal").returncode != 0


def test_a_pod_is_sealed_as_a_whole(escapes):
    site = escapes.site
    member = container(escapes.command("member"), "Sealed=yes", "Pod=trial.pod")
    site.submit({"trial.pod": "[Pod]\nNetwork=trial.network\nSealed=yes\n", "member.container": member})
    site.ok("unit", "start", "trial-pod", "member")
    assert get(site, "member", "db").startswith("trial-db")
    assert escapes.leaked("member") == []
    site.ok("unit", "stop", "member", "trial-pod")
    for machine in site.machines.values():
        holders = ("docker", "ps", "-aqf", "label=argosy.holds=trial-pod.service")
        wait_until("its holder is gone", lambda: not machine.ok(*holders))


def test_no_packet_escapes_whatever_happens(escapes):
    for disturbance in escapes.disturbances():
        assert escapes.leaked() == [], disturbance
    assert get(escapes.site, "trial-web", "db").startswith("trial-db")


def test_a_host_replaces_a_container_that_has_lost_its_seal(escapes):
    site = escapes.site
    machine, first = site.container("trial-db")
    site.kill(1)
    pid = machine.ok("docker", "inspect", "-f", "{{.State.Pid}}", first).strip()
    machine.ok("nsenter", "--net", "--target", pid, "nft", "flush", "ruleset")
    site.start(1)
    wait_until("it is killed", lambda: "the container is killed" in site.argosy("unit", "logs", "trial-db").stdout)
    wait_until("it is replaced", lambda: site.container("trial-db")[1] != first)
    assert get(site, "trial-web", "db").startswith("trial-db")
