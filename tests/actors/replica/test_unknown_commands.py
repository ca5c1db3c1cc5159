"""A peer stops at an entry of a later version, and passes over one that every version has refused."""

from __future__ import annotations

import subprocess

import pytest

from actors.replica.messages import Forward, Propose
from actors.replica.proposals import STAMP
from argosy_core.store.codec import encode
from argosy_core.store.entries import CHECKED, UnknownEntryError
from argosy_core.store.journal import Journal
from argosy_core.store.restore import replay
from argosy_core.store.store import COMMANDS, CommandHandler

from ...previous import RELEASES, python_for, unpack_previous
from .peers import Cluster

UNKNOWN = {"a new name": ["swap", b"k", b"l"], "a new argument": ["put", b"k", b"v", 0, "more"]}
LATER = {name: encode([f"{CHECKED}later", 1, *command]) for name, command in UNKNOWN.items()}
LATER["a new encoding"] = b"\x1c"
REFUSED = {name: encode(["0123456789ab", 1, *command]) for name, command in UNKNOWN.items()}
REFUSED |= {"no name": encode(["0123456789ab", 1]), "no list": encode(7)}


def write(cluster, through, value):
    answer = cluster.put(through, b"k", value)
    cluster.world.run(1)
    assert answer.error is None


def append(cluster, leader, *proposals):
    """Put entries into the log, as a leader of another version would. Return the index of the first."""
    first = cluster.raft(leader).log.last_index + 1
    cluster.raft(leader).propose([STAMP.pack(0) + proposal for proposal in proposals])
    cluster.peer(leader).kick()
    cluster.world.run(1)
    return first


def restart(cluster):
    for name in "abc":
        cluster.machines[name].crash()
        cluster.machines[name].start()
    cluster.world.run(5)


def stored(cluster, name):
    return Journal(cluster.machines[name].disk).open()


@pytest.mark.parametrize("proposal", LATER.values(), ids=LATER)
def test_a_peer_stops_before_an_entry_of_a_later_version_and_keeps_its_log(proposal):
    cluster = Cluster("abc")
    with cluster.world:
        leader = cluster.leader()
        write(cluster, leader, b"before")
        index = append(cluster, leader, proposal, encode(["0123456789ab", 2, "put", b"k", b"after"]))
        for _ in ("while it runs", "at the next start"):
            cluster.world.run(10)
            stopped = [name for name in "abc" if cluster.machines[name].host.fatal]
            assert len(stopped) >= 2
            for name in stopped:
                [error] = cluster.machines[name].host.fatal
                assert isinstance(error, UnknownEntryError) and f"entry {index} " in str(error)
                assert cluster.value(name) == [b"before"]
                assert stored(cluster, name).log.last_index > index
                with pytest.raises(UnknownEntryError, match=f"entry {index} "):
                    replay(stored(cluster, name))
            restart(cluster)


def test_the_version_that_knows_the_command_starts_from_the_same_files(monkeypatch):
    """The command is proposed as any other, so this also shows that a proposer marks its entries."""
    cluster = Cluster("abc")
    later = CommandHandler(COMMANDS["put"].function, COMMANDS["put"].arguments, 1)
    with cluster.world:
        monkeypatch.setitem(COMMANDS, "later_put", later)
        cluster.ref(cluster.leader()).ask(Propose(["later_put", b"k", b"new"]), block=False)
        cluster.world.run(1)
        monkeypatch.undo()
        restart(cluster)
        assert any("'later_put'" in str(cluster.machines[name].host.fatal) for name in "abc")
        monkeypatch.setitem(COMMANDS, "later_put", later)
        restart(cluster)
        assert [cluster.value(name) for name in "abc"] == [[b"new"]] * 3


@pytest.mark.parametrize("proposal", REFUSED.values(), ids=REFUSED)
def test_an_entry_that_an_earlier_release_has_logged_and_refused_stops_nobody(proposal):
    cluster = Cluster("abc")
    with cluster.world:
        append(cluster, leader := cluster.leader(), proposal)
        write(cluster, leader, b"after")
        restart(cluster)
        for name in "abc":
            assert (cluster.machines[name].host.fatal, cluster.value(name)) == ([], [b"after"])
            assert replay(stored(cluster, name))[0].live[b"k"].value == b"after"


def test_a_leader_drops_only_the_forwarded_commands_that_would_stop_the_peers():
    cluster = Cluster("abc")
    with cluster.world:
        leader = cluster.leader()
        good = encode([f"{CHECKED}later", 2, "put", b"k", b"good"])
        proposals = [LATER["a new name"], LATER["a new argument"], encode([CHECKED]), good]
        cluster.ref(leader).ask(Forward(cluster.raft(leader).term, proposals), block=False)
        cluster.world.run(1)
        for name in "abc":
            assert (cluster.machines[name].host.fatal, cluster.value(name)) == ([], [b"good"])


_NAMES = "from brain import kv, store, tree; print(*getattr(store, 'COMMANDS', None) or store._OPERATIONS)"


@pytest.mark.slow("It takes too long for `make test`.")
def test_every_command_of_an_earlier_release_is_known(tmp_path):
    """Their entries have no mark, so a command that left the table would be passed over."""
    for version, commit in RELEASES.items():
        source = unpack_previous(tmp_path / version, commit, "brain", "kernel")
        names = subprocess.check_output([python_for(source), "-c", _NAMES], cwd=source, text=True).split()
        assert {"put", "v2_set"} <= set(names) <= set(COMMANDS), version
