"""Finds the host that takes over or has done so, checks that the others are silent, and keeps the context with it."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from pathlib import Path

import msgspec

from actors.operator.verb import is_unknown_verb
from actors.operator.verbs.backups.standby import PROBE, STANDING, TAKEOVER_PLAN, TAKEOVER_STATUS, Standing
from argosy.host.recovery import probes
from argosy_core.rules.standby.orders import still_answering
from argosy_core.rules.standby.takeover import Choices, Plan, Progress
from kernel.errors import outcome_of
from transport import tls
from transport.client import Client, ClientTimeout, UnreachableError
from transport.context import Context
from transport.errors import RemoteError

from ..output import show
from ..session import FAILED, UNREACHABLE, ClientSession, ExpiredContext, default_context, die, warn, with_context

#: Seconds that a standby has to answer when its voter has named it.
_NAMED_S = 10.0
_TOO_OLD = (
    "nothing was changed: the host that has answered is too old for this command. If the first server is lost, run "
    "'argosy cluster recover' on the standby; see docs/guides/recovery.md#a-lost-quorum"
)


@dataclass(frozen=True, slots=True)
class Found:
    """A standby, or the host that has taken over. The session reaches no other."""

    session: ClientSession
    standing: Standing
    progress: Progress | None = None  # of its takeover
    is_voter_up: bool = False  # The only voter has answered this computer.


def find(session: ClientSession, dry_run: bool) -> Found:
    """Ask the endpoints, and exit unless there is a takeover to order or to report."""
    try:
        found = _ask(session)
    except RemoteError as error:
        if is_unknown_verb(error):
            die(_TOO_OLD, FAILED)
        die(str(error), outcome_of(error).exit)
    except ExpiredContext:
        raise
    except UnreachableError as error:
        hint = "If the standby is not among these, name it with --endpoint HOST:7001"
        die(f"no host answers: {with_context(error)}. {hint}", UNREACHABLE)
    standing, progress = found.standing, found.progress
    if standing.is_standby or (progress is not None and not progress.ended_at):
        return found
    # A new standby must not keep the last takeover from being finished. A dry run is about the next one.
    is_repeated = progress is not None and progress.is_partial and not dry_run
    for address in standing.standbys.values():
        with suppress(RemoteError, ClientTimeout, UnreachableError):
            named = _ask(ClientSession(session.context, session.reached_at().get(address, address), _NAMED_S))
            named.session.timeout = session.timeout
            if (named.standing.is_standby and not is_repeated) or named.progress is not None:
                return replace(named, is_voter_up=True)
    if progress is None or (standing.standbys and not is_repeated):
        die(show.cell(f"nothing was changed: {_why_not(standing)}"), FAILED)
    return found


def _ask(session: ClientSession) -> Found:
    with closing(session):
        standing = session.try_fetch(STANDING.query())
        progress = session.try_fetch(TAKEOVER_STATUS.query()).progress if standing.voters == [standing.name] else None
        client = session.client()
    endpoint = client.endpoint if isinstance(client, Client) else session.endpoints[0]
    return Found(ClientSession(session.context, endpoint, session.timeout), standing, progress)


def _why_not(standing: Standing) -> str:
    if standing.standbys:
        return still_answering([standing.name], "this computer")
    if standing.voters == [standing.name]:
        return f"{standing.name} is running, and has no standby. Add one with 'argosy machine add USER@HOST'"
    return (
        f"{standing.name} is not the standby of an only voter. With several voters or an external store, the cluster "
        "fails over by itself; if it has lost its quorum for good, use 'argosy cluster recover'"
    )


def examine(found: Found, choices: Choices) -> tuple[Plan, str]:
    """Return the plan, and the refusal if another host answers. The probes wait for silence, so all run at once."""
    session, standing = found.session, found.standing
    with ThreadPoolExecutor() as threads, closing(session.twin()) as twin:
        from_here = threads.submit(refusal_here, found)
        from_standby = threads.submit(twin.try_fetch, PROBE.query())
        plan = session.fetch(TAKEOVER_PLAN.query(choices))
        try:
            names = from_standby.result()
        except RemoteError, ClientTimeout, UnreachableError:  # Only the main thread may let ssh ask for a password.
            names = session.fetch(PROBE.query())
        return plan, still_answering(names, standing.name) if names else from_here.result()


def refusal_here(found: Found) -> str:
    """Return the refusal if another host answers this computer."""
    outer, identity = found.session.reached_at(), found.session.identity()
    others = [
        msgspec.structs.replace(one, address=outer.get(one.address, one.address)) for one in found.standing.others
    ]
    names = set(probes.answering(others, tls.client_context(identity) if identity is not None else None))
    names.update(found.standing.voters if found.is_voter_up else ())
    return still_answering(names, "this computer") if names else ""


def adopt(session: ClientSession) -> Context | None:
    """Leave only the session's host in the context file, and return the file as it was if that has changed it.

    A first server that returns behind a partition is a leader too, and would get the later commands.
    """
    path = Path(session.context) if session.context else default_context()
    if session.endpoint.startswith("unix://") or not path.exists():
        return None
    context = Context.load(path)
    if context.endpoints == (session.endpoint,):
        return None
    if context.identity is None and session.endpoint not in context.endpoints:  # It may be another cluster's.
        return None
    save(replace(context, endpoints=(session.endpoint,)))
    return context


def save(context: Context) -> None:
    """Write a context file, or say what to write into it."""
    try:
        context.save()
    except OSError as error:
        warn(
            f"warning: {context.path} cannot be written ({error.strerror}); set its endpoints to {[*context.endpoints]}"
        )
