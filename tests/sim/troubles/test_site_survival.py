"""What ``app status`` and ``doctor`` say about the loss of a site or provider, and that it is true."""

from __future__ import annotations

from contextlib import ExitStack

import pytest

from actors.replica.messages import Propose
from argosy_core.rules.ingress.records import UNIT as INGRESS
from argosy_core.rules.steering.records import HOLDER, Holder
from argosy_core.store import commands

from ..journeys.pool.admin import Admin
from ..journeys.pool.layouts import servers_in
from ..journeys.pool.model import SEARCH, SHOP, Pool
from ..journeys.pool.steps.sites import LoseSite, SpreadOut


@pytest.fixture
def start(tmp_path):
    with ExitStack() as stack:

        def started(servers, applications=(SHOP,), **options):
            user = stack.enter_context(Admin(tmp_path, Pool(1, servers, applications, **options)))
            user.set_up()
            return user

        yield started


def status(user):
    return user.insist("app", "status", SHOP, "--verbose").output


def test_three_sites_survive_a_loss_and_their_two_providers_do_not(start):
    user = start(servers_in("abc"), has_storage=True, providers="xxy")
    user.wait(lambda: "; ".join(user.verdict(SHOP).sites.reasons), every_s=5)
    assert user.verdict(SHOP).providers.fatal == ("x",)
    for output in (status(user), " ".join(user.run("doctor").output.split())):
        assert "the loss of any one site: yes" in output
        assert "any one provider: no (without provider x, 1 of 3 votes would remain" in output
        assert "two providers can never both be expendable" in output
        assert "argosy machine add --docker --storage USER@HOST --metadata provider=PROVIDER" in output
    LoseSite(target="db", registry="refuses").take(user)


def test_the_verdict_follows_the_labels_and_names_the_site_of_a_local_volume(start):
    user = start(servers_in("aaa"))
    assert "any one site" not in status(user)
    home = user.machine_of("db")
    user.insist("machine", "metadata", home, "site=b")
    assert user.verdict(SHOP).sites.reasons == (
        "without site a, 1 of 3 votes would remain, which is no quorum",
        "it needs site b, because shop.rows is not replicated",
        "two sites can never both be expendable",
    )
    user.insist("machine", "metadata", min(user.model.servers.keys() - {home}), "site=")
    verdict = user.verdict(SHOP)
    assert verdict.sites.fatal == ("b",)
    assert verdict.providers is None


def test_the_advice_spreads_the_votes_and_the_storage_of_an_existing_cluster(start):
    user = start(servers_in("aaabc"), has_storage=True, is_labelled_late=True)
    verdict = user.verdict(SHOP).sites
    assert verdict.fatal == ("a",)
    assert [obstacle.fix for obstacle in verdict.obstacles if obstacle.is_certain] == [
        "argosy cluster voters 3",
        "argosy storage spread sites",
    ]
    user.take(SpreadOut())
    LoseSite(target="db").take(user)
    assert user.counts["site yes"] == 1


def test_a_spare_image_leaves_the_site_and_votes_return_to_it(start):
    """The two large machines are in one site, so each is the other's successor."""
    servers = tuple(server._replace(gib=64) if server.site == "a" else server for server in servers_in("abcb+a"))
    user = start(servers, (SEARCH,), search_states="reservation")
    assert user.machine_of("index") in ("m1", "a1")
    LoseSite(target="index", registry="refuses", lasts=True).take(user)
    assert user.counts["site yes"] == 1
    assert "m1" in user.voters()


def test_the_verdict_foresees_the_brake_and_a_confined_ingress(start):
    servers = tuple(server._replace(gib=64) if server.site == "a" else server for server in servers_in("abc+aa"))
    user = start(servers, (SEARCH,), search_gib=20, search_states="reservation")
    verdict = user.verdict(SEARCH)
    assert verdict.answer == "yes"
    assert verdict.sites.fatal == ("a",)
    assert [obstacle.kind for obstacle in verdict.sites.obstacles] == ["brake", "capacity"]

    user.set_secret(SHOP)
    user.insist(*user.prepare_release(SHOP))
    user.insist("ingress", "enable", "--machine-metadata", "site=a")
    user.wait(lambda: " ".join(user.site.fleet.books.running[INGRESS].keys() & {"m2", "m3"}))
    assert "without site a, no machine would run the ingress" in status(user)


def test_doctor_judges_a_cluster_without_applications_and_counts_a_broken_link(start):
    def lacking(words):
        notes = user.ask("doctor")["notes"]["units"]
        return "" if any(words in note for note in notes) else str(notes)

    user = start(servers_in("aab"), applications=())
    assert "the loss of site a could take the cluster down" in " ".join(user.run("doctor").output.split())
    user.insist("machine", "metadata", "m1", "site=c")
    assert not lacking("would the cluster survive the loss of any one site: yes")
    user.site.cut_path("m2", "m3")
    user.wait(
        lambda: lacking("no (without site c, 1 of 3 votes would remain, which is no quorum, because m2"), every_s=10
    )


def test_a_floating_address_that_cannot_leave_its_site_makes_that_site_fatal(start):
    def fatal_with(**servers):
        holder = Holder(chosen="m1", arrived="m1", servers=servers)
        user.site.fleet.leader().host.raft.ask(Propose(commands.put(HOLDER, holder.dump())))
        user.site.world.run(1)
        return user.verdict(SHOP).sites.fatal

    user = start(servers_in("abc"), has_storage=True)
    assert fatal_with(m1="1", m2="2", m3="") == ()
    assert fatal_with(m1="1", m2="", m3="") == ("a",)
    assert "without site a, no machine could hold the floating address" in status(user)


@pytest.mark.parametrize("sites", ["bc", "aa"])
def test_machines_without_a_site_are_labelled_before_any_is_added(start, sites):
    """The advice helps whether they turn out to be in other sites, or in the same one as the labelled machine."""
    user = start(servers_in("abc"), has_storage=True)
    for machine in ("m2", "m3"):
        user.insist("machine", "metadata", machine, "site=")
    obstacles = {obstacle.kind: obstacle.fix for obstacle in user.verdict(SHOP).sites.obstacles if obstacle.is_certain}
    fix = "argosy machine metadata m2 site=SITE && argosy machine metadata m3 site=SITE"
    assert obstacles == {"quorum": fix, "storage": fix}
    assert fix in " ".join(user.run("doctor").output.split())

    for command, site in zip(fix.split(" && "), sites, strict=True):
        user.insist(*command.replace("SITE", site).split()[1:])
    assert "obstacle" not in user.run("doctor").output
