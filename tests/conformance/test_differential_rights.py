"""Every v3 method, called without a user, by a user with one role and by root, is refused as etcd refuses it."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any

import pytest

from argosy.gateway.v3.messages import BY_PATH, STREAMED

from .. import real_etcd
from ..real.peers import b64, prefix
from .environment import etcd_under_test
from .servers import ANSWER_S, Server, running

#: Keys that the user may read and write, only read, only write, and not touch.
MINE, READ, WRITE, OTHER = (b64(f"{folder}/k") for folder in ("mine", "read", "write", "other"))
#: Leases with a key of the user, and with another one besides.
OWN, SHARED = 11, 12
_LEASED_PUT = {"key": MINE, "lease": SHARED}
#: Name -> message; the path of the method is the name's first word.
CALLS: dict[str, dict[str, Any]] = {
    "kv/range": {"key": READ},
    "kv/range write-only": {"key": WRITE},
    "kv/range beyond": {"key": READ, "range_end": "AA=="},
    "kv/put": {"key": WRITE},
    "kv/put read-only": {"key": READ},
    "kv/put previous": {"key": WRITE, "prev_kv": True},
    "kv/put own lease": {"key": MINE, "lease": OWN},
    "kv/put shared lease": _LEASED_PUT,
    "kv/deleterange": {"key": WRITE},
    "kv/deleterange previous": {"key": WRITE, "prev_kv": True},
    "kv/txn": {"compare": [{"key": READ}], "success": [{"request_put": {"key": WRITE}}]},
    "kv/txn compare": {"compare": [{"key": WRITE}]},
    "kv/txn other branch": {"failure": [{"request_put": {"key": OTHER}}]},
    "kv/txn nested": {"success": [{"request_txn": {"success": [{"request_range": {"key": OTHER}}]}}]},
    "kv/txn previous": {"success": [{"request_put": {"key": WRITE, "prev_kv": True}}]},
    "kv/txn shared lease": {"success": [{"request_txn": {"success": [{"request_put": _LEASED_PUT}]}}]},
    "kv/compaction": {"revision": 10**9},
    "watch": {"create_request": {"key": READ}},
    "watch write-only": {"create_request": {"key": WRITE}},
    "watch beyond": {"create_request": {"key": READ, "range_end": "AA=="}},
    "lease/grant": {"TTL": 600},
    "lease/revoke": {"ID": 99},
    "lease/keepalive": {"ID": OWN},
    "lease/keepalive shared": {"ID": SHARED},
    "lease/timetolive": {"ID": SHARED},
    "lease/timetolive keys": {"ID": SHARED, "keys": True},
    "lease/leases": {},
    "lock/lock": {"name": MINE, "lease": OWN},
    "lock/lock read-only": {"name": READ, "lease": OWN},
    "lock/lock shared lease": {"name": b64("mine/l"), "lease": SHARED},
    "lock/unlock": {"key": READ},
    "election/campaign": {"name": OTHER, "lease": OWN},
    "election/proclaim": {"leader": {"key": READ, "rev": 1}},
    "election/leader": {"name": WRITE},
    "election/observe": {"name": MINE},
    "election/resign": {"leader": {"key": READ, "rev": 1}},
    "lease/revoke shared": {"ID": SHARED},
    "cluster/member/list": {"linearizable": True},
    "cluster/member/add": {"peerURLs": ["http://127.0.0.1:1"], "isLearner": True},
    "cluster/member/remove": {"ID": 5},
    "cluster/member/update": {"ID": 5, "peerURLs": ["http://127.0.0.1:2"]},
    "cluster/member/promote": {"ID": 5},
    "maintenance/status": {},
    "maintenance/alarm": {},
    "maintenance/alarm deactivate": {"action": "DEACTIVATE", "alarm": "NOSPACE"},
    "maintenance/defragment": {},
    "maintenance/hash": {},
    "maintenance/hashkv": {},
    "maintenance/snapshot": {},
    "maintenance/transfer-leadership": {"targetID": 5},
    "maintenance/downgrade": {"version": "3.0"},
    "maintenance/downgrade format": {"version": "x"},
    "maintenance/downgrade cancel": {"action": "CANCEL"},
    "auth/enable": {},
    "auth/status": {},
    "auth/authenticate": {"name": "al", "password": "wrong"},
    "auth/user/add": {"name": "al", "password": "p"},
    "auth/user/get": {"name": "al"},
    "auth/user/get unknown": {"name": "none"},
    "auth/user/list": {},
    "auth/user/delete": {"name": "root"},
    "auth/user/changepw": {"name": "none", "password": "p"},
    "auth/user/grant": {"user": "al", "role": "none"},
    "auth/user/revoke": {"name": "root", "role": "root"},
    "auth/role/add": {"name": "app"},
    "auth/role/get": {"role": "app"},
    "auth/role/get unknown": {"role": "none"},
    "auth/role/list": {},
    "auth/role/delete": {"role": "root"},
    "auth/role/grant": {"name": "app"},
    "auth/role/grant empty range": {"name": "app", "perm": {"key": WRITE, "range_end": READ}},
    "auth/role/revoke": {"role": "app", "key": OTHER},
    "auth/disable": {},
}
_CHECKED_SINCE = {
    *("kv/txn nested", "kv/txn shared lease", "kv/compaction", "lease/keepalive shared", "lease/leases"),
    *("maintenance/alarm deactivate", "maintenance/transfer-leadership"),
    *(name for name in CALLS if name.startswith("maintenance/downgrade")),
}
#: Caller -> the calls that etcd 3.5.16 lets through, and the version that we report does not.
REFUSED_SINCE: dict[str, set[str]] = {
    "": {
        *_CHECKED_SINCE,
        *("lease/grant", "lease/revoke", "lease/keepalive", "lease/timetolive"),
        *("cluster/member/list", "maintenance/status", "maintenance/alarm"),
        "election/observe",  # etcd ends the stream without an error
    },
    "al": {*_CHECKED_SINCE, "kv/txn previous", "lock/lock shared lease", "watch beyond"},
    "root": set(),
}
#: Caller -> the calls that etcd refuses, and that are answered here.
OPEN_HERE: dict[str, set[str]] = {"": {"auth/status"}, "al": {"auth/status"}, "root": set()}
_REFUSALS = ("permission denied", "user name is empty")


@pytest.fixture(scope="module")
def outcomes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[dict[tuple[str, str], str]]]:
    """Of etcd, and of ours: the outcome of each call by each caller."""
    with ExitStack() as stack:
        programs = (real_etcd.program("etcd"), etcd_under_test())
        yield [_try_all(stack.enter_context(running(one, 1, tmp_path_factory.mktemp("rights")))) for one in programs]


def _try_all(server: Server) -> dict[tuple[str, str], str]:
    grants = (("WRITE", "write/"), ("READ", "read/"), ("READWRITE", "mine/"))
    for path, message in (
        *(("auth/user/add", {"name": name, "password": "p"}) for name in ("root", "al")),
        ("auth/role/add", {"name": "app"}),
        *(("auth/role/grant", {"name": "app", "perm": {"permType": kind, **prefix(at)}}) for kind, at in grants),
        ("auth/user/grant", {"user": "root", "role": "root"}),
        ("auth/user/grant", {"user": "al", "role": "app"}),
        *(("lease/grant", {"ID": lease, "TTL": 600}) for lease in (OWN, SHARED)),
        *(("kv/put", {"key": b64(key), "lease": SHARED}) for key in ("mine/a", "other/a", "write/a")),
        ("auth/enable", {}),
    ):
        assert server.v3(path, message).status == 200
    found = {}
    for user in ("", "al", "root"):
        login = {"name": user, "password": "p"}
        headers = {"Authorization": server.v3("auth/authenticate", login).json()["token"]} if user else {}
        found |= {(user, name): _outcome(server, name.split()[0], message, headers) for name, message in CALLS.items()}
    return found


def _outcome(server: Server, path: str, message: dict[str, Any], headers: dict[str, str]) -> str:
    """The text of the error, however it is delivered; ``ok`` if there is none."""
    request, line = ("POST", f"/v3/{path}", json.dumps(message).encode(), headers), None
    if f"/{path}" in STREAMED:
        with server.stream(*request) as stream:
            line = stream.line(ANSWER_S) if stream.status == 200 else None
    answer = json.loads(line or server.ask(*request).text or "{}")
    error = answer["error"] if isinstance(answer.get("error"), dict) else answer
    return str(error.get("message") or answer.get("result", {}).get("cancel_reason") or "ok").rpartition(": ")[2]


def test_every_method_is_tried() -> None:
    assert {"/" + name.split()[0] for name in CALLS} == set(BY_PATH)


@pytest.mark.parametrize("user", ["", "al", "root"])
def test_a_call_needs_the_rights_that_it_needs_in_etcd(outcomes: list[dict[tuple[str, str], str]], user: str) -> None:
    theirs, ours = ({name: found[user, name] for name in CALLS} for found in outcomes)
    differing = {name: (theirs[name], ours[name]) for name in CALLS if theirs[name] != ours[name]}
    assert set(differing) == REFUSED_SINCE[user] | OPEN_HERE[user], differing
    assert all(ours[name] in _REFUSALS for name in REFUSED_SINCE[user])
    assert all(theirs[name] in _REFUSALS for name in OPEN_HERE[user])
