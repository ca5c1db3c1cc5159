"""In a large fleet, followers serve the agents, whose reads of shared ranges take few requests."""

from __future__ import annotations

from collections import Counter

import pytest

from actors.agent import agent, server, shared_ranges, voter_choice
from actors.agent.errors import NotAllowed
from actors.agent.messages import RANGES_MAX, AgentReads, AgentStream, WantedWatch
from actors.replica.messages import Propose, Range, ReplicaError, TransferLeadership
from argosy_core.rules.network.records import MEMBERS
from argosy_core.rules.records import ALIVE, SECRETS, key_of
from argosy_core.store import commands
from argosy_core.store.store import prefix_end
from kernel.mailbox import Promise
from kernel.sim import Faults, World

from ..large import large_rules
from .test_streams import Site

NETWORKS = [key_of(MEMBERS, f"net{number}", "") for number in range(RANGES_MAX + 8)]
KEY = NETWORKS[0] + b"a2/web.service"


@pytest.fixture
def world():
    with large_rules(), World(1, Faults()) as world:
        yield world


def _voter(site):
    return site.machine("a1").host.raft.view.asked


def _elect_its_voter(site):
    site.fleet.leader().host.raft.ask(TransferLeadership(_voter(site)), block=False)
    site.wait(lambda: site.fleet.leader() is site.machine(_voter(site)))


def _read_all(site, seconds=1):
    raft = site.machine("a1").host.raft
    answers = [raft.ask(Range(prefix, prefix_end(prefix)), block=False) for prefix in NETWORKS]
    site.world.run(seconds)
    return answers


def test_an_agent_leaves_a_new_leader_with_its_lease_and_its_watches(world):
    site = Site(world, voters=3)
    watch = site.watch(NETWORKS[0])
    lease = site.store.live[key_of(ALIVE, "a1")].lease
    _elect_its_voter(site)
    site.wait(lambda: _voter(site) != site.fleet.leader().name, 3 * agent.VOTERS_S)
    site.write(KEY)
    site.wait(lambda: watch.changes)
    assert site.store.live[key_of(ALIVE, "a1")].lease == lease
    assert not watch.has_ended and not site.machine("a1").host.raft.view.failovers


def test_an_agent_that_loses_its_follower_keeps_its_lease_its_watches_and_its_reads(world):
    site = Site(world, voters=3)
    watch = site.watch(NETWORKS[0])
    lease = site.store.live[key_of(ALIVE, "a1")].lease
    site.wait(lambda: _voter(site) != site.fleet.leader().name, 3 * agent.VOTERS_S)
    answers = _read_all(site, seconds=0.003)
    assert not answers[-1].done
    site.machine(_voter(site)).crash()
    site.write(KEY)
    site.wait(lambda: watch.changes and all(answer.done for answer in answers), 10)
    world.run(agent.VOTERS_S)
    assert not watch.has_ended and not any(answer.error for answer in answers)
    assert site.store.live[key_of(ALIVE, "a1")].lease == lease


def test_agents_return_to_a_rebooted_follower_with_their_leases_and_their_exclusive_units(world, monkeypatch):
    monkeypatch.setattr(voter_choice, "_STATUSES_PER_COMPARISON", 2)
    site = Site(world, voters=3, agents=6)
    agents = site.fleet.agents
    rebooted, other = (voter for voter in site.voters if voter is not site.fleet.leader())

    def served():
        return Counter(site.machine(name).host.raft.view.asked for name in agents)

    def leases():
        return [site.store.live[key_of(ALIVE, name)].lease for name in agents]

    site.wait(lambda: not served()[site.fleet.leader().name], 3 * agent.VOTERS_S)
    before = leases()
    rebooted.crash()
    site.wait(lambda: served()[other.name] == len(agents))
    site.put(only_="[X-Fleet]\nMachineID=%i\n[X-Argosy]\nOnPartition=stop\n")
    site.do("unit.start", *(f"only@{name}" for name in agents))
    ended = []
    site.fleet.books.on_end = lambda unit, machine: ended.append(unit)
    watches = [site.watch(NETWORKS[0], name) for name in agents]
    rebooted.start()

    site.wait(lambda: served()[rebooted.name] >= 2, 300)
    site.write(KEY)
    world.run(5)
    assert all(len(watch.changes) == 1 for watch in watches)
    assert leases() == before and not ended


def test_an_agent_stays_with_the_leader_while_only_one_follower_answers(world):
    site = Site(world, voters=3)
    _elect_its_voter(site)
    leader = site.fleet.leader()
    next(voter for voter in site.voters if voter is not leader).crash()
    assert not world.run_until(lambda: _voter(site) != leader.name, 2.5 * agent.VOTERS_S)


@pytest.mark.parametrize(("case", "alone"), [("together", 0), ("large range", 1)])
def test_reads_share_requests_where_they_can(world, monkeypatch, case, alone):
    site = Site(world)
    for prefix in NETWORKS:
        site.write(prefix + b"a2/db.service", prefix)
    site.write(KEY)
    world.run(0.5)
    if case == "large range":
        monkeypatch.setattr(shared_ranges, "_KEYS_MAX", 1)
    before = site.requests()
    found = [answer.get(timeout=0)[1] for answer in _read_all(site)]
    assert found == [site.store.range(prefix, prefix_end(prefix)) for prefix in NETWORKS]
    asked = site.requests() - before
    assert asked["AgentRange"] == alone and asked["AgentReads"] <= 2


def test_unanswered_reads_fail_together_and_are_not_repeated_alone(world, monkeypatch):
    site = Site(world)
    monkeypatch.setitem(server._SERVES, AgentReads, lambda *_: Promise())
    before = site.requests()
    assert all(isinstance(answer.error, ReplicaError) for answer in _read_all(site, 22))
    assert not (site.requests() - before)["AgentRange"]


def test_a_batch_reads_only_a_limited_number_of_shared_ranges(world):
    site = Site(world)
    for ranges in ([(SECRETS + b"one", None)], [(MEMBERS, b"\xff")], [(KEY, None)] * (RANGES_MAX + 1), [7]):
        with pytest.raises(NotAllowed):
            site.ask_as_a1(AgentReads(ranges))


def test_events_are_encoded_only_on_request_and_never_show_a_lease(world):
    site = Site(world)
    lease = site.store.live[key_of(ALIVE, "m1")].lease
    watch = WantedWatch(1, KEY, None, site.store.revision + 1)
    site.voters[0].host.raft.ask(Propose(commands.put_leased(KEY, b"value", lease)), block=False)
    world.run(0.5)
    [(_, item)] = _read_all(site)[0].get(timeout=0)[1]
    assert (item.value, item.lease) == (b"value", 0)
    [(_, plain)] = site.ask_as_a1(AgentStream(0, 1, 0, [watch])).parts
    assert plain == [[item.mod, [[KEY, [b"value", item.mod, item.mod, 1, 0, 0]]]]]
    [(_, encoded)] = site.ask_as_a1(AgentStream(0, 1, 0, [watch], takes_encoded=True)).parts
    assert shared_ranges.decode_events(encoded)[0].changes[0].item == item
