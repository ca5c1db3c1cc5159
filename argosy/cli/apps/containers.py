"""Finds the running containers of a service, or provides a one-off container."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from actors.operator.verbs.apps import service as verbs
from actors.operator.verbs.apps.service import OneOff, Replica, RunArguments
from actors.operator.verbs.unit import ExchangeArguments

from ..session import FAILED, TIMED_OUT, ClientSession, die, warn
from ..units.relay import LOSSES, STOP_S


def running(session: ClientSession, name: str, service: str, index: int) -> list[Replica]:
    """The replicas that run; with an ``index``, that one, which must."""
    found = session.fetch(verbs.REPLICAS.query(name, service))
    chosen = [replica for replica in found if index in (0, replica.index)]
    if index and not chosen:
        others = ", ".join(str(replica.index) for replica in found) or "none"
        die(f"replica {index} of {service} is not running; running: {others}", FAILED)
    return chosen


def first_running(session: ClientSession, name: str, service: str, index: int) -> Replica:
    """The first of them; exits if there is none."""
    if not (found := running(session, name, service, index)):
        remedy = f"'argosy app start {name} {service}' starts it, and 'argosy app run' works without it"
        die(f"{service} is not running; {remedy}", FAILED)
    return found[0]


def nearest(session: ClientSession, replica: Replica) -> ClientSession:
    """A session that prefers the container's own machine if that is an endpoint, so that no other relays its data."""
    if replica.address not in session.endpoints[1:]:
        return session
    session.close()
    endpoints = dict.fromkeys([replica.address, *session.endpoints])
    return ClientSession(session.context, ",".join(endpoints), session.timeout)


def exchange_with(replica: Replica, opened: str) -> ExchangeArguments:
    """The address of a session that was opened in a container."""
    return ExchangeArguments(replica.unit, opened, machine=replica.machine)


@contextmanager
def one_off(session: ClientSession, arguments: RunArguments) -> Iterator[Replica]:
    """A container that waits to be started.  It is removed afterwards, unless it is detached and all went well."""
    made = session.fetch(verbs.RUN.query_of(arguments), session.timeout + 5)
    is_kept = False
    try:
        for note in made.notes:
            warn(note)
        yield Replica(1, made.unit, _await_machine(session, arguments.name, made))
        is_kept = arguments.options.is_detached
    except BaseException:
        session.close()  # an answer may be half read
        raise
    finally:
        if not is_kept:
            with suppress(*LOSSES):  # then its lease ends it
                session.try_call(verbs.END_RUN(arguments.name, made.unit, made.revision), STOP_S)


def _await_machine(session: ClientSession, name: str, made: OneOff) -> str:
    deadline = time.monotonic() + session.timeout
    said = ""
    while True:
        found = session.fetch(verbs.AWAIT_RUN.query(name, made.unit, made.revision), session.timeout + 5)
        if found.machine:
            return found.machine
        if time.monotonic() > deadline:
            die(f"not started within {session.timeout:g} s: {found.reason}", TIMED_OUT)
        if found.reason != said:
            warn(f"waiting for {(said := found.reason)}")
