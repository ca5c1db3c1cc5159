"""Keeps a host and its cluster informed about each other's addresses.

A voter publishes its own; every host saves those of the voters, so that it finds them at its next start.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from actors.replica.messages import ChangeConfig, MemberInfo, Query, Range, ReplicaStatus, Status
from actors.replica.state import TICK_S
from argosy_core.rules.cluster.standby import servers
from argosy_core.rules.records import AGENTS, MACHINES, AgentRecord, MachineRecord, key_of
from kernel.actor import Ref
from kernel.util.backoff import Backoff
from transport.handshake import GUEST, Hello
from transport.identities import HostNet, identify

from .agent_name import save_name
from .config import HostConfig, host_name
from .membership import HostError, Membership

logger = logging.getLogger("argosy.host")

#: Seconds before a request that the store could not answer is retried.
RETRY_S = 0.1
#: Seconds between two checks of an agent's saved list of voters.
VOTERS_S = 30.0
#: Seconds between two looks of a member at its own entry in the member list.
ENTRY_S = 5.0
#: Seconds between two searches at the addresses of ``--join``: doubling from the first to the last.
SEARCH_S_FIRST = 1.0
SEARCH_S_LAST = 16.0


async def ask(actor: Ref, message: Any) -> Any:
    """Ask an actor from the event loop; returns its answer, or raises its error."""
    answer: asyncio.Future[Any] = asyncio.get_running_loop().create_future()

    def answered(done: Any) -> None:
        if answer.done():
            return
        if done.error is not None:
            answer.set_exception(done.error)
        else:
            answer.set_result(done.value)

    actor.ask(message, block=False).on_done(answered)
    return await answer


async def _ask_until_answered(actor: Ref, message: Any) -> Any:
    """Retry while the actor answers with an error, as a replica without a leader does."""
    while True:
        try:
            return await ask(actor, message)
        except Exception as error:
            logger.debug("retrying %s: %s", type(message).__name__, error)
        await asyncio.sleep(RETRY_S)


async def publish_addresses(
    raft: Ref, folder: Path, membership: Membership, member: tuple[str, str, str], may_promote: bool
) -> None:
    """Update this voter's name and addresses in the member list; returns when they are committed.

    A joined voter is a learner until the voter manager promotes it.  Where only the store runs there is no
    voter manager, and the member requests its own promotion (``may_promote``).
    """
    machine = membership.machine
    while True:
        status: ReplicaStatus = await _ask_until_answered(raft, Status())
        info = status.info
        known = info.get(machine)
        if known is not None:
            _save_seeds(folder, membership, info)
            is_promotion = tuple(known) == member
            if is_promotion and not (may_promote and membership.wants_vote):
                return
            change = ChangeConfig("promote", machine) if is_promotion else ChangeConfig("update", machine, member)
            try:
                await ask(raft, change)
            except Exception as error:
                logger.debug("retrying the change of the member list: %s", error)
            else:
                if is_promotion:
                    membership.wants_vote = False
                    membership.save(folder)
                if status.leader == machine:  # It has applied the change already.
                    continue
        await asyncio.sleep(RETRY_S)


async def keep_published(
    raft: Ref,
    folder: Path,
    membership: Membership,
    member: tuple[str, str, str],
    may_replace: Callable[[str, bool], Awaitable[bool]],
) -> None:
    """Publish this voter's addresses, and again if a clone has put its own in their place."""
    is_published = False
    while True:
        status: ReplicaStatus = await _ask_until_answered(raft, Status())
        known = status.info.get(membership.machine)
        if known is None:  # it has just joined
            await asyncio.sleep(RETRY_S)
            continue
        has_moved = known.address != member[1]
        if await may_replace(known.address, not is_published) if has_moved else not is_published:
            await publish_addresses(raft, folder, membership, member, may_promote=False)
            is_published = True
        with suppress(OSError):  # a full disk
            _save_seeds(folder, membership, status.info)
        await asyncio.sleep(ENTRY_S)


async def find_moved(net: HostNet, addresses: Sequence[str]) -> None:
    """While members do not answer at their listed addresses, look for them at those of ``--join``.

    Without a quorum, members that have moved cannot publish their new addresses.
    """
    guest = Hello("", "", "", GUEST, 0)
    pauses = Backoff(SEARCH_S_FIRST, SEARCH_S_LAST)
    while net.client_tls is not None:
        await asyncio.sleep(pauses.take())
        if not net.lacks_links():
            pauses.reset()
            continue
        unknown = sorted(set(addresses).difference(net.linked().values()))
        answers = await asyncio.gather(*(identify(address, net.client_tls, net.cluster, guest) for address in unknown))
        for address, hello in zip(unknown, answers, strict=True):
            if hello is not None and net.redirect(hello.machine, address):
                logger.warning("--join: member %s has moved to %s", hello.machine, address)


async def await_founding(raft: Ref, machine: str) -> None:
    """At the first start of a member of ``etcd``, wait until a new store has its limits of history.

    A store that is written to before that is taken for one of version 0.2.0 (``retention.limits_for_members``).
    """
    status: ReplicaStatus = await _ask_until_answered(raft, Status())
    is_waiting = machine in status.info and not status.info[machine].url
    while is_waiting:
        await asyncio.sleep(TICK_S)
        is_waiting = await _ask_until_answered(raft, Query(lambda store: store.revision == 1 and not store.keeps_all))


async def follow_voters(raft: Ref, folder: Path, membership: Membership) -> None:
    """Keep an agent's saved addresses of the voters current, for its next start."""
    status: ReplicaStatus = await _ask_until_answered(raft, Status())
    while True:
        members = servers(status.voters, status.learners)
        voters = {machine: info for machine, info in status.info.items() if machine in members}
        _save_seeds(folder, membership, voters)
        await asyncio.sleep(VOTERS_S)
        status = raft.view.status or status  # the agent keeps it current


def _save_seeds(folder: Path, membership: Membership, info: dict[str, MemberInfo]) -> None:
    """Save the addresses of the other members, if they have changed."""
    others = {machine: about.address for machine, about in info.items() if machine != membership.machine}
    if others and others != membership.seeds:
        membership.seeds = others
        membership.save(folder)


async def check_agent(raft: Ref, machine: str, config: HostConfig) -> None:
    """Compare an agent's configuration with its records: it keeps the name and the metadata that it joined with.

    Raises :class:`HostError` for another name, and warns of other metadata.
    """
    admitted = await _stored(raft, key_of(AGENTS, machine))
    registered = await _stored(raft, key_of(MACHINES, machine))
    joined_as = AgentRecord.load(admitted).name if admitted is not None else config.name
    is_news = admitted is not None and save_name(Path(config.data_dir), joined_as)
    if joined_as != config.name:
        if is_news and config.name == host_name():  # It was renamed under a version that did not save the name.
            raise HostError(f"the host name has changed; from its next start on, this agent is {joined_as} again")
        raise HostError(
            f"--name {config.name}: this machine joined as {joined_as}, and an agent keeps its name; start it with "
            f"--name {joined_as}, or let it join again (argosy machine remove {joined_as}, an empty --data-dir and "
            "a new token)"
        )
    if registered is not None and MachineRecord.load(registered).metadata != config.metadata:
        logger.warning(
            "metadata: an agent keeps those it joined with; change them with 'argosy machine metadata %s KEY=VALUE'",
            config.name,
        )


async def _stored(raft: Ref, key: bytes) -> bytes | None:
    """The value of a key, as soon as a voter answers."""
    _, items = await _ask_until_answered(raft, Range(key))
    return items[0][1].value if items else None
