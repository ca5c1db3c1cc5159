"""A rehearsal that starts again says why: while it is followed, in its report, and in the events."""

from __future__ import annotations

import dataclasses

from actors.replica.messages import NO_LEADER, ReplicaError
from argosy.control.table import COMMANDS

from .theatre import container, open_theatre, theatre

__all__ = ["theatre"]


def test_a_change_of_the_leader_is_named(tmp_path):
    said = "the leader has changed; starting again (2 of 3)"
    with open_theatre(tmp_path, 3) as theatre:

        def relay(verb, args):
            if args.get("step", "").startswith("starting the live release"):
                theatre.relay = theatre.ask
                leader = theatre.fleet.leader()
                leader.crash(power=False)
                theatre.world.run(3)
                leader.start()
                theatre.world.run(5)
            return theatre.ask(verb, args)

        theatre.publish("2")
        theatre.relay = relay
        output = theatre.app("deploy", "--pull", "--rehearse")
        assert f"argosy: {said}\n" in output and "release 2 of shop is live" in output
        assert f"restart: {said}" in theatre.app("rehearsals", "1")
        assert said in theatre.ok("events", "--kind", "operation")


def test_an_unavailable_cluster_is_not_mistaken_for_a_new_leader(theatre, monkeypatch):
    def unavailable(call, args):
        raise ReplicaError(NO_LEADER, "no quorum confirmed the read in time")

    monkeypatch.setitem(COMMANDS, "app.clone", dataclasses.replace(COMMANDS["app.clone"], run=unavailable))
    theatre.write(web=container(more="Environment=A=1\n"))
    output = theatre.app("deploy", "--rehearse", status=1)
    for attempt in (2, 3):
        assert (
            f"did not answer app.clone: no quorum confirmed the read in time; starting again ({attempt} of 3)" in output
        )
    assert "the leader has changed" not in output
