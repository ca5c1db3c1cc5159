"""An agent gets the events of all its watches in one stream, complete and in order, at its voter's pace."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

import pytest

from actors.agent import agent, range_logs, streams
from actors.agent.errors import NotAllowed
from actors.agent.messages import AgentStream, StreamAnswer, WantedWatch
from actors.replica.messages import Propose, Watch, Watched, WatchEnded
from actors.store_client import StoreClient
from argosy.control.troubles.doctor import watches as watch_limits
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.network.records import MEMBERS, NETWORK
from argosy_core.rules.records import ALIVE, ENDPOINTS, PLACES, SECRETS, STATES, UNITS, EndpointRecord, key_of
from argosy_core.store import commands
from argosy_core.store.store import prefix_end
from kernel.sim import Faults, SimNet, World
from transport.codec import pack
from transport.router import BULK, LARGE_BYTES, FromAgent

from ..seeds import few_of
from ..stage import Stage

#: Every agent may read these keys, and no actor does.
PLAIN = NETWORK + b"test/"
ON_A1 = "[X-Fleet]\nMachineID=a1\n"


class Site(Stage):
    """Voters and agents, with access to both ends of the streams."""

    def __init__(self, world, voters=1, agents=1, seed=1):
        super().__init__(world, seed, voters, None, agents)
        self.voters = self.fleet.machines[:voters]
        self.wait(lambda: all(machine.host.machine.view.held for machine in self.fleet.machines), 60)
        world.run(0.5)

    @property
    def store(self):
        return self.fleet.leader().host.raft.view.store

    def write(self, key, value=b""):
        if (leader := self.fleet.leader()) is not None:
            command = commands.delete(key) if value is None else commands.put(key, value)
            leader.host.raft.ask(Propose(command), block=False)

    def requests(self):
        desks = (voter.host.desk.actor_inbox.actor for voter in self.voters if voter.alive)
        return sum((Counter(desk.asked) for desk in desks), Counter())

    def watch(self, prefix, name="a1", start=0):
        subscriber = Subscriber()
        message = Watch(prefix, prefix_end(prefix), start or self.store.revision + 1, subscriber)
        subscriber.answer = self.machine(name).host.raft.ask(message, block=False)
        return subscriber

    def mirrors(self, prefixes):
        host = self.machine("a1").host
        reader = host.system.spawn(Reader, host.raft, prefixes, name=f"reader-{len(prefixes)}")
        self.world.run(1)
        return reader.actor_inbox.actor.mirrors

    def ask_as_a1(self, request):
        """Send a request in the form that it has on the wire, and return the answer."""
        answer = self.voters[0].host.desk.ask(FromAgent("a1", pack(request)[1]), block=False)
        self.world.run(0.1)
        return StreamAnswer(*answer.get(timeout=0))


class Subscriber:
    def __init__(self):
        self.changes = []
        self.has_ended = False

    def offer(self, message):
        if isinstance(message, Watched):
            self.changes += [(event.revision, change.key) for event in message.events for change in event.changes]
        self.has_ended |= isinstance(message, WatchEnded)
        return True


class Reader(StoreClient):
    def __init__(self, raft_ref, prefixes):
        super().__init__(raft_ref)
        self._prefixes = prefixes

    def on_start(self):
        self.mirrors = [self.mirror(prefix) for prefix in self._prefixes]


@pytest.fixture
def world():
    with World(1, Faults()) as world:
        yield world


def history(store, prefix, start):
    events = store.events_since(start)
    return [
        (event.revision, change.key) for event in events for change in event.changes if change.key.startswith(prefix)
    ]


@pytest.mark.parametrize("seed", few_of(range(24), 2))
def test_no_event_is_lost_repeated_or_reordered(seed, monkeypatch):
    """Frames are lost, repeated and reordered, and voters fail."""
    monkeypatch.setattr(streams, "ANSWER_BYTES_MAX", 1 if seed % 3 == 0 else streams.ANSWER_BYTES_MAX)
    monkeypatch.setattr(streams, "_EXAMINED_MAX", 1 + seed % 4 * 20)
    prefixes = [PLAIN, PLAIN + b"a/", PLAIN + b"b/", MEMBERS + b"net/"]
    with World(seed, Faults(loss=0.02, duplicate=0.05, reorder=0.1, delay_s_max=0.02)) as world:
        site, draw = Site(world, voters=3, seed=seed), world.random
        first, watches = site.store.revision, []
        for step in range(120):
            site.write(draw.choice(prefixes) + b"m1/%d" % draw.randrange(3), draw.choice([b"", None]))
            if step % 8 == 0:
                newest = max(voter.host.raft.view.store.revision for voter in site.voters if voter.alive)
                prefix, start = draw.choice(prefixes), draw.randint(first, newest + 2)
                watches.append((prefix, start, site.watch(prefix, start=start)))
            voter = site.machine(site.machine("a1").host.raft.view.asked)
            if step % 30 == 10 and voter.alive:
                voter.crash(power=draw.random() < 0.5)
                world.call_later(1.0, voter.start)
            elif step % 30 == 29 and voter.alive:
                voter.host.desk.kill()
            world.run(draw.random() * 0.25)
        world.heal()
        world.healed = True
        world.run(3)

        def is_complete():
            return all(found.changes == history(site.store, prefix, start) for prefix, start, found in watches)

        site.wait(is_complete, 2 * agent.VOTERS_S)
        assert sum(len(found.changes) for _, _, found in watches) > 100


def test_many_watches_share_their_requests_also_when_the_voter_fails(world):
    site = Site(world, voters=3)
    watches = [site.watch(PLAIN + b"%d/" % number) for number in range(300)]
    world.run(0.5)
    puts = [commands.put(PLAIN + b"%d/key" % number, b"") for number in range(100)]
    voter = site.machine(site.machine("a1").host.raft.view.asked)
    voter.crash(power=False)
    before = site.requests()
    site.wait(site.fleet.leader)
    site.fleet.leader().host.raft.ask(Propose(commands.txn([], puts)), block=False)
    site.wait(lambda: all(len(watch.changes) == 1 for watch in watches[:100]))
    asked = site.requests() - before
    assert asked["AgentStream"] <= 5
    assert not asked["AgentRange"]


def test_a_stream_serves_only_the_ranges_that_an_agent_may_watch(world):
    site = Site(world)
    site.machine("a1").pause(5)
    forbidden = [
        (SECRETS + b"db", None),
        (APPS + b"shop", None),
        (UNITS, prefix_end(UNITS)),
        (PLACES, prefix_end(PLACES)),
        (key_of(STATES, "m1", ""), prefix_end(key_of(STATES, "m1", ""))),
        (ALIVE, b""),
        (b"", b""),
    ]
    ranges = [*forbidden, (ALIVE, prefix_end(ALIVE))]
    answer = site.ask_as_a1(AgentStream(0, 1, 0, [WantedWatch(n, *span, 2) for n, span in enumerate(ranges)]))
    assert [(watch, code) for watch, code, _ in answer.ended] == [(n, NotAllowed.code) for n in range(len(forbidden))]
    [(watch, events)] = answer.parts
    assert answer.accepted == [watch] == [len(forbidden)]
    leases = {key: item[4] for _, changes in events for key, item in changes}
    assert leases == {key_of(ALIVE, "a1"): site.machine("a1").host.machine.view.id, key_of(ALIVE, "m1"): 0}


@pytest.mark.parametrize("added", [[[1, "text", None, 2]], [[1]], [[1, ALIVE, None, 2]] * 257])
def test_a_malformed_request_is_refused(world, added):
    site = Site(world)
    with pytest.raises(NotAllowed, match="request of a stream"):
        site.ask_as_a1({"stream": 0, "request": 1, "taken": 0, "added": added})


@pytest.mark.parametrize("limit", ["AGENT_WATCHES_MAX", "VOTER_WATCHES_MAX", "VOTER_RANGES_MAX"])
def test_a_refused_mirror_is_not_ready_and_the_machine_names_the_limit(world, monkeypatch, limit):
    site = Site(world)
    with monkeypatch.context() as patch:
        patch.setattr(streams, limit, 1)
        [mirror] = site.mirrors([PLAIN])
        before = site.requests()
        assert not world.run_until(lambda: mirror.ready, 6)
        assert (site.requests() - before)["AgentRange"] == 1
        [problem] = [found for found in site.fleet.do("doctor")["problems"] if "watch refused" in found["summary"]]
        assert problem["machine"] == "a1" and "its limit of 1 " in problem["reason"]
    site.wait(lambda: mirror.ready and not site.machine("a1").host.system.problems.texts)


def test_a_full_voter_ends_the_readiness_of_mirrors_but_still_sends_placements(world, monkeypatch):
    site = Site(world)
    [mirror] = site.mirrors([PLAIN])
    assert mirror.ready
    monkeypatch.setattr(streams, "VOTER_WATCHES_MAX", 0)
    site.voters[0].host.desk.kill()
    site.wait(lambda: not mirror.ready, 3)
    site.put(web=ON_A1)
    site.do("unit.start", "web")
    assert site.where("web") == "a1"


def test_only_the_range_that_has_fallen_behind_is_read_again(world, monkeypatch):
    monkeypatch.setattr(range_logs, "_EVENTS_MAX", 3)
    site = Site(world)
    busy, quiet = site.mirrors([PLAIN + b"busy/", PLAIN + b"quiet/"])
    before = site.requests()
    site.machine("a1").pause(0.5)
    for number in range(10):
        site.write(PLAIN + b"busy/%d" % number)
        world.run(0.02)
    site.write(PLAIN + b"quiet/key")
    site.wait(lambda: len(busy.items) == 10 and len(quiet.items) == 1, 3)
    assert (site.requests() - before)["AgentRange"] == 1


def _endpoint(withdrawal=0):
    return EndpointRecord("web", "web.service", "m1", 1, "10.0.0.1", (), withdrawal=withdrawal)


@pytest.mark.parametrize(
    ("key", "value"),
    [
        (_endpoint().key, _endpoint(withdrawal=7).dump()),
        (_endpoint().key, None),
        (key_of(MEMBERS, "net", "a1", "own.service"), b""),
        (PLAIN + b"key", b""),
    ],
    ids=["withdrawal", "removal", "own member", "other record"],
)
def test_a_busy_voter_holds_back_only_new_endpoints_and_the_members_of_other_machines(world, monkeypatch, key, value):
    monkeypatch.setattr(streams, "_PACE_S", 5.0)
    site = Site(world)
    watches = [site.watch(prefix) for prefix in (ENDPOINTS, MEMBERS, PLAIN)]
    world.run(0.1)
    site.write(_endpoint().key, _endpoint().dump())
    site.write(key_of(MEMBERS, "net", "m1", "web.service"))
    world.run(0.5)
    assert not any(watch.changes for watch in watches)
    site.write(key, value)
    world.run(0.1)
    assert sum(len(watch.changes) for watch in watches) == 3


def test_a_burst_of_new_members_reaches_an_agent_in_few_answers(world, monkeypatch):
    monkeypatch.setattr(streams, "_COLLECT_S_PER_STREAM", 1.0)
    site = Site(world)
    watch = site.watch(MEMBERS)
    world.run(1.1)
    counts = set()
    for number in range(20):
        site.write(key_of(MEMBERS, "net", "m1", f"web@{number}.service"))
        world.run(0.04)
        counts.add(len(watch.changes))
    assert counts == {1}
    world.run(0.3)
    assert len(watch.changes) == 20


def test_a_stop_overtakes_a_backlog_of_other_events(world, monkeypatch):
    site = Site(world)
    site.put(web=ON_A1)
    site.do("unit.start", "web")
    watch = site.watch(PLAIN)
    world.run(0.1)
    monkeypatch.setattr(streams, "ANSWER_BYTES_MAX", 1)
    for _ in range(500):
        site.write(PLAIN + b"key")
    site.fleet.command("unit.stop", units=["web.service"], no_block=True)
    assert world.run_until(lambda: not site.where("web"), 5)
    assert 0 < len(watch.changes) < 250
    site.wait(lambda: len(watch.changes) == 500)


def test_a_voter_forgets_old_events_ended_watches_and_lost_agents(world):
    site = Site(world)
    served = site.voters[0].host.desk.actor_inbox.actor._streams
    watches, ranges = served.watches, len(served._logs)
    kept, dropped = site.mirrors([PLAIN, PLAIN + b"a/"])
    dropped.stop()
    site.write(PLAIN + b"key")
    world.run(streams.UNUSED_S + 1)
    assert kept.items and (served.watches, len(served._logs)) == (watches + 1, ranges + 1)
    assert not any(log.events for log in served._logs.all())
    site.machine("a1").crash()
    site.wait(lambda: served._logs is None, 1.5 * streams.UNUSED_S)
    assert not served.watches and not served._readers


def _limit_at(monkeypatch, full):
    """Let the voters in the set ``full`` serve no watches but vital ones."""
    ask, room = streams.Streams.ask, streams.Streams.room

    def limited(method):
        def call(served, *arguments):
            with pytest.MonkeyPatch.context() as patch:
                if served._owner.path.partition("/")[0] in full:
                    patch.setattr(streams, "VOTER_WATCHES_MAX", 0)
                return method(served, *arguments)

        return call

    monkeypatch.setattr(streams.Streams, "ask", limited(ask))
    monkeypatch.setattr(streams.Streams, "room", limited(room))


def test_an_agent_leaves_a_full_voter_only_for_one_that_has_room(world, monkeypatch):
    site = Site(world, voters=3)
    voters = site.machine("a1").host.raft.view
    first, full = voters.asked, {"m1", "m2", "m3"}
    start = site.store.revision + 1
    earlier = site.watch(PLAIN)
    world.run(0.5)
    _limit_at(monkeypatch, full)
    [mirror] = site.mirrors([PLAIN + b"a/"])
    assert not world.run_until(lambda: mirror.ready or voters.asked != first, 12)
    roomy = min(full - {first})
    full.remove(roomy)
    site.wait(lambda: mirror.ready, 60)
    assert voters.asked == roomy
    site.write(PLAIN + b"a/key")
    site.wait(lambda: mirror.items and earlier.changes)
    assert earlier.changes == history(site.store, PLAIN, start)


def test_the_limit_of_ranges_refuses_no_range_that_is_watched_already(world, monkeypatch):
    site = Site(world)
    site.mirrors([PLAIN])
    monkeypatch.setattr(streams, "VOTER_RANGES_MAX", 1)
    known, new = site.mirrors([PLAIN, PLAIN + b"new/"])
    assert known.ready
    assert not new.ready


def test_the_limit_of_ranges_does_not_depend_on_that_of_the_stores_own_watches(world, monkeypatch):
    monkeypatch.setattr("argosy_core.store.watch.WATCHES_MAX", 200)
    site = Site(world)
    wanted = [WantedWatch(number, PLAIN + b"%d" % number, None, site.store.revision + 1) for number in range(250)]
    answer = site.ask_as_a1(AgentStream(0, 1, 0, wanted))
    assert (len(answer.accepted), answer.ended) == (250, [])


def test_doctor_warns_if_the_voters_could_not_take_the_watches_of_a_failed_one(world, monkeypatch):
    site = Site(world, voters=3, agents=4)
    counts = [voter.host.desk.actor_inbox.actor._streams.watches for voter in site.voters]
    after_failure = max(*counts, -(-sum(counts) // 2))
    limit, count = watch_limits.OF_VOTERS[1]

    def warnings(most):
        monkeypatch.setattr(watch_limits, "OF_VOTERS", [(replace(limit, most=most), count)])
        return [found for found in site.fleet.do("doctor")["problems"] if found["id"] == "limit/watches_max"]

    assert not warnings(after_failure * 5 // 4 + 1)
    [warning] = warnings(after_failure * 5 // 4)
    assert warning["summary"].startswith(f"{after_failure} of ")


def test_a_slow_answer_is_used_although_statuses_overtake_it(world, monkeypatch):
    site = Site(world)
    found = site.watch(PLAIN)
    world.run(1)
    send = SimNet.send

    def send_bulk_slowly(net, machine, lane, frame):
        if lane != BULK:
            return send(net, machine, lane, frame)
        world.call_later(1.5 * agent.VOTERS_S, lambda: send(net, machine, lane, frame))
        return True

    monkeypatch.setattr(SimNet, "send", send_bulk_slowly)
    site.write(PLAIN, bytes(2 * LARGE_BYTES))
    site.wait(lambda: found.changes, 5 * agent.VOTERS_S)
    assert [key for _, key in found.changes] == [PLAIN]
