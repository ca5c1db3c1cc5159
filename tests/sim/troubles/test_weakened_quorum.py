"""The verdicts on an application count full disks and broken links, and plans foresee how they change."""

from __future__ import annotations

import pytest

from ..journeys.pool.layouts import servers_in
from ..journeys.pool.model import SEARCH, SHOP
from .test_site_survival import start  # noqa: F401 - a fixture


@pytest.mark.parametrize("fault", ["disk", "link"])
def test_the_verdict_names_the_voter_or_the_link_without_which_there_is_no_quorum(start, fault):  # noqa: F811
    user = start(tuple(server._replace(site="") for server in servers_in("aaa")), has_storage=True)
    user.wait(lambda: "; ".join(user.verdict(SHOP).reasons), every_s=5)
    one, other = sorted(user.model.servers.keys() - {user.site.fleet.leader().name})
    if fault == "disk":
        user.site.machines[one].host.system.problems.report("test", "disk full: no space is left", cannot_write=True)
    else:
        user.site.cut_path(one, other)
    user.site.world.run(35)
    verdict = user.verdict(SHOP)
    cause = f"{one} cannot write" if fault == "disk" else f"{one} cannot reach {other}"
    assert verdict.answer == "no"
    assert f"the cluster would lose its quorum if a voter failed, because {cause}" in verdict.reasons


def test_a_retirement_warns_that_it_takes_away_the_spare_room(start):  # noqa: F811
    servers = tuple(server._replace(site="") for server in servers_in("aaa+a"))
    servers = tuple(server._replace(gib=64) if server.name in ("m1", "a1") else server for server in servers)
    user = start(servers, (SEARCH,), search_gib=20, search_states="reservation")
    user.wait(lambda: "; ".join(user.verdict(SEARCH).reasons), every_s=5)
    plan = " ".join(user.insist("machine", "retire", "a1", "--dry-run").output.split())
    assert f"{SEARCH} will no longer survive the loss of any one machine: without m1, no machine can run" in plan
    assert "argosy machine add" in plan
    assert user.verdict(SEARCH).answer == "yes"
