"""``/v2/members``, ``/v2/machines`` and ``/v2/stats``."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

from actors.replica.messages import ChangeConfig, ReplicaStatus

from .. import members
from ..http.request import HttpError
from . import convert
from .call import AdminCall, PlainError
from .keys import COUNTERS


def machines(call: AdminCall, _: list[str]) -> None:
    """``/v2/machines``: every client URL."""

    def done(status: ReplicaStatus) -> None:
        found = call.backend.shown(members.members_of(status, call.backend.secure), call.request.caller)
        urls = sorted(url for member in found for url in member.client_urls)
        call.request.answer(200, ", ".join(urls).encode(), "text/plain; charset=utf-8", call.headers())

    call.with_status(done)


def members_get(call: AdminCall, rest: list[str]) -> None:
    """``/v2/members`` and ``/v2/members/leader``."""

    def done(status: ReplicaStatus) -> None:
        found = call.backend.shown(members.members_of(status, call.backend.secure), call.request.caller)
        if rest == ["leader"]:
            if not status.leader:
                raise HttpError(503, "During election")
            call.reply(_member_json(next(m for m in found if m.id == status.leader)))
        elif rest:
            raise HttpError(404, "Not found")
        else:
            call.reply({"members": [_member_json(member) for member in found]})

    call.with_status(done)


def members_post(call: AdminCall, rest: list[str]) -> None:
    """``POST /v2/members``: add a member."""
    urls = call.json_body("members").get("peerURLs") or []
    if rest or type(urls) is not list or not all(type(url) is str for url in urls):
        raise HttpError(400, 'a member to add is {"peerURLs": [URL]}')

    def add(status: ReplicaStatus) -> None:
        change = members.addition(members.members_of(status, call.backend.secure), urls, call.backend.signs)
        new = members.Member(change.member, "", urls, [], True)
        call.ask(change, lambda _: call.reply(_member_json(new), 201))

    call.with_status(add)


def members_put(call: AdminCall, rest: list[str]) -> None:
    """``PUT /v2/members/ID``: change a member's peer URLs."""
    if len(rest) != 1:
        _method_not_allowed(call)
        return
    urls = call.json_body("members").get("peerURLs") or []
    if type(urls) is not list or not all(type(url) is str for url in urls):
        raise HttpError(400, 'a change of a member is {"peerURLs": [URL]}')
    _change(call, rest, lambda found, member: members.update(found, member, urls))


def _method_not_allowed(call: AdminCall) -> None:
    headers = {**call.headers(), "X-Content-Type-Options": "nosniff"}
    call.request.answer(405, b"Method Not Allowed\n", "text/plain; charset=utf-8", headers)


def members_delete(call: AdminCall, rest: list[str]) -> None:
    """``DELETE /v2/members/ID``: remove a member."""
    _change(call, rest, members.removal)


def _change(
    call: AdminCall, rest: list[str], change: Callable[[list[members.Member], members.Member], ChangeConfig]
) -> None:
    if len(rest) != 1:
        _method_not_allowed(call)
        return

    def go(status: ReplicaStatus) -> None:
        found = members.members_of(status, call.backend.secure)
        message = change(found, members.find(found, rest[0]))
        call.ask(message, lambda _: call.request.answer(204, b"", "", call.headers()))

    call.with_status(go)


def stats(call: AdminCall, rest: list[str]) -> None:
    """``/v2/stats/self``, ``leader`` and ``store``."""
    name = rest[0] if len(rest) == 1 else ""
    if name == "store":
        call.reply(_store_stats(call), newline=False)
    elif name == "self":
        call.with_status(lambda status: call.reply(_self_stats(call, status), newline=False))
    elif name == "leader":
        _leader_stats(call)
    else:
        raise PlainError(404, "404 page not found")


def _store_stats(call: AdminCall) -> dict[str, int]:
    counts = call.keys.operations
    out = {}
    for name in COUNTERS:
        out[f"{name}Success"], out[f"{name}Fail"] = counts[name]
    return {**out, "expireCount": call.backend.store().expired, "watchers": len(call.backend.subscriptions)}


def _self_stats(call: AdminCall, status: ReplicaStatus) -> dict[str, Any]:
    replica = call.backend.replica()
    return {
        "name": status.info[status.id].name if status.id in status.info else "",
        "id": status.id[:16],
        "state": "StateLeader" if status.leader == status.id else "StateFollower",
        "startTime": convert.rfc3339(call.backend.started_ms),
        "leaderInfo": {
            "leader": status.leader[:16],
            "uptime": f"{replica.leader_seconds:.9f}s",
            "startTime": convert.rfc3339(int((time.time() - replica.leader_seconds) * 1000)),
        },
        "recvAppendRequestCnt": replica.counters.appends_received,
        "sendAppendRequestCnt": replica.counters.appends_sent,
    }


def _leader_stats(call: AdminCall) -> None:
    replica = call.backend.replica()
    if not replica.leads:
        raise HttpError(403, "not current leader")
    followers = {}
    for member in sorted(replica.raft.progress):
        seen = replica.counters.latency.get(member)
        if seen is None:
            continue
        ms = {
            "current": seen.current,
            "average": seen.average,
            "standardDeviation": seen.deviation,
            "minimum": seen.lowest,
            "maximum": seen.highest,
        }
        latency = {name: round(value * 1000, 6) for name, value in ms.items()}
        followers[member[:16]] = {"latency": latency, "counts": {"fail": 0, "success": seen.count}}
    call.reply({"leader": replica.machine[:16], "followers": followers}, newline=False)


def _member_json(member: members.Member) -> dict[str, Any]:
    return {"id": member.hex, "name": member.name, "peerURLs": member.peer_urls, "clientURLs": member.client_urls}
