"""Generated v3 requests get the same answers from etcd and from Argosy."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ..sim.seeds import repeats
from .differential import ALL_KEYS, FUZZ, play_v3, put_v3, same, weighted
from .requests import V3, Key, Lease, Rev, camel
from .servers import Pair

_SUFFIXES = (b"a", b"a", b"b", b"b", b"c", b"a/b", b"d\0", b"\xff\xfe")
_KEY = st.sampled_from(_SUFFIXES).map(Key)
_REV = st.sampled_from((0, 1, 1, 2, 3, 4, 5, 99)).map(Rev)
_PAST = st.sampled_from((1, 1, 2, 3, 4)).map(Rev)
_LEASE = st.sampled_from((0, 1, 2)).map(Lease)
_VALUE = st.sampled_from(("", "MQ==", "Mg==", "Mw==", "/+/+", "AAE="))
_FLAG = st.just(True)


def _message(draw: st.DrawFn, always: dict[str, Any], sometimes: dict[str, Any], at_most: int = 3) -> dict[str, Any]:
    """Some fields always, and some of the others."""
    chosen = draw(st.lists(st.sampled_from(sorted(sometimes)), max_size=at_most, unique=True))
    return {n: draw(s) for n, s in always.items()} | {n: draw(sometimes[n]) for n in chosen}


@st.composite
def _ranges(draw: st.DrawFn) -> dict[str, Any]:
    """One key, an interval, all with a prefix, or all from a key on."""
    kind = draw(st.sampled_from(("one", "one", "interval", "prefix", "all", "from")))
    if kind == "one":
        return {"key": draw(_KEY)}
    if kind == "interval":
        return {"key": draw(_KEY), "range_end": draw(_KEY)}
    if kind == "prefix":
        suffix = draw(st.sampled_from(_SUFFIXES))
        return {"key": Key(suffix), "range_end": Key(suffix, plus=True)}
    if kind == "all":
        return ALL_KEYS
    return {"key": draw(_KEY), "range_end": "AA=="}


_ORDER = st.sampled_from(("NONE", "ASCEND", "DESCEND", 0, 1, 2))
_TARGET = st.sampled_from(("KEY", "VERSION", "CREATE", "MOD", "VALUE", 1, 4))
_LIMIT = st.sampled_from((1, 2, "2", 100, 0, -1))


@st.composite
def _range_request(draw: st.DrawFn) -> dict[str, Any]:
    return draw(_ranges()) | _message(
        draw,
        {},
        {
            "limit": _LIMIT,
            "revision": _PAST,
            "sort_order": _ORDER,
            "sort_target": _TARGET,
            "serializable": _FLAG,
            "keys_only": _FLAG,
            "count_only": _FLAG,
            "min_mod_revision": _PAST,
            "max_mod_revision": _PAST,
            "min_create_revision": _PAST,
            "max_create_revision": _PAST,
        },
    )


@st.composite
def _put_request(draw: st.DrawFn) -> dict[str, Any]:
    more = {"lease": st.one_of(_LEASE, st.just(0)), "prev_kv": _FLAG}
    odd = {"ignore_value": _FLAG, "ignore_lease": _FLAG}
    if draw(st.integers(0, 5)) == 0:
        return _message(draw, {"key": _KEY}, more | odd | {"value": _VALUE})
    return _message(draw, {"key": _KEY, "value": _VALUE}, more, 2)


@st.composite
def _delete_request(draw: st.DrawFn) -> dict[str, Any]:
    return draw(_ranges()) | _message(draw, {}, {"prev_kv": _FLAG}, 1)


#: Not from a key on: see ``ACCEPTED``.
_DELETE_OF_TXN = _delete_request().filter(lambda message: message.get("range_end") != "AA==")


_RESULT = st.sampled_from(("EQUAL", "GREATER", "LESS", "NOT_EQUAL", 0, 3))


@st.composite
def _compare(draw: st.DrawFn) -> dict[str, Any]:
    target, name, operand = draw(
        st.sampled_from(
            (
                ("VERSION", "version", st.sampled_from(("0", "1", 2))),
                ("CREATE", "create_revision", st.one_of(_PAST, st.just("0"))),
                ("MOD", "mod_revision", st.one_of(_PAST, st.just(0))),
                ("VALUE", "value", _VALUE),
                ("LEASE", "lease", _LEASE),
                (0, "version", st.just("0")),
            )
        )
    )
    where = draw(weighted((3, st.builds(lambda key: {"key": key}, _KEY)), (1, _ranges())))
    out = {"target": target, **where, name: draw(operand)}
    return out | ({"result": draw(_RESULT)} if draw(st.booleans()) else {})


@st.composite
def _operation(draw: st.DrawFn, depth: int) -> dict[str, Any]:
    kind = draw(st.sampled_from(("put", "put", "range", "delete_range", *(["txn"] if depth else []))))
    made = {
        "put": _put_request(),
        "range": _range_request(),
        "delete_range": _DELETE_OF_TXN,
        "txn": _transaction(max(depth - 1, 0)),
    }[kind]
    return {f"request_{kind}": draw(made)}


@st.composite
def _transaction(draw: st.DrawFn, depth: int = 2) -> dict[str, Any]:
    out = {
        "compare": draw(st.lists(_compare(), max_size=2)),
        "success": draw(st.lists(_operation(depth), max_size=3)),
        "failure": draw(st.lists(_operation(depth), max_size=2)),
    }
    return {name: items for name, items in out.items() if items or draw(st.booleans())}


@st.composite
def _grant(draw: st.DrawFn) -> dict[str, Any]:
    ttl = st.sampled_from((60, "60", 100, 1000, 0, 1, 2, -1, 9000000000, 9000000001))
    return _message(draw, {"TTL": ttl, "ID": weighted((3, _LEASE), (1, st.sampled_from((0, "0"))))}, {"ID": _LEASE}, 0)


@st.composite
def _watch_request(draw: st.DrawFn) -> dict[str, Any]:
    creation = draw(_ranges()) | _message(
        draw,
        {"start_revision": _REV if draw(st.booleans()) else _PAST},
        {
            "prev_kv": _FLAG,
            "filters": st.sampled_from((["NOPUT"], ["NODELETE"])),
            "progress_notify": _FLAG,
            "fragment": _FLAG,
            "watch_id": st.sampled_from((7, "8")),
        },
    )
    if isinstance(creation["start_revision"], Rev) and creation["start_revision"].distance > 20:
        creation["start_revision"] = Rev(6)
    return {"create_request": creation}


_SPELL = st.sampled_from((camel, *(3 * [lambda message: message])))


def _calls(path: str, messages: st.SearchStrategy[dict[str, Any]]) -> st.SearchStrategy[V3]:
    return st.builds(lambda message, spell: V3(path, spell(message)), messages, _SPELL)


_PUTS_V3 = _calls("kv/put", _put_request())
_LEASES = st.one_of(
    _calls("lease/grant", _grant()),
    _calls("lease/revoke", st.builds(lambda lease: {"ID": lease}, _LEASE)),
    _calls("kv/lease/revoke", st.builds(lambda lease: {"ID": lease}, _LEASE)),
    _calls("lease/timetolive", st.builds(lambda lease, keys: {"ID": lease, "keys": keys}, _LEASE, st.booleans())),
    _calls("kv/lease/timetolive", st.builds(lambda lease: {"ID": lease}, _LEASE)),
    _calls("lease/keepalive", st.builds(lambda lease: {"ID": lease}, _LEASE)),
    st.just(V3("lease/leases")),
    st.just(V3("kv/lease/leases")),
)
#: Bodies that are invalid or nearly empty for every call.
_BODIES = (
    "",
    "{",
    "[]",
    "null",
    '"x"',
    "{}",
    "{} x",
    '{"key":5}',
    '{"key":"###"}',
    '{"key":"YQ"}',
    '{"key":"_-_-"}',
    '{"key":null}',
    '{"key":""}',
    '{"key":"YQ==","key":"Yg=="}',
    '{"key":"YQ==","limit":"x"}',
    '{"key":"YQ==","limit":1.5}',
    '{"key":"YQ==","limit":true}',
    '{"key":"YQ==","limit":99999999999999999999}',
    '{"key":"YQ==","revision":"-1"}',
    '{"key":"YQ==","sort_order":"UP"}',
    '{"key":"YQ==","sort_order":7}',
    '{"key":"YQ==","count_only":"true"}',
    '{"key":"YQ==","unknown":1}',
    '{"key":["YQ=="]}',
    '{"key":"YQ==","limit":1e0}',
    "{'key':1}",
    '{"key":"YQ==",}',
    '{"ID":"x"}',
    '{"ID":-5}',
    '{"TTL":{}}',
    '{"revision":0}',
    '{"revision":"0"}',
    '{"revision":-3}',
    '{"success":{}}',
    '{"success":[{}]}',
    '{"success":[{"request_range":{}}]}',
    '{"compare":[{}]}',
    '{"compare":[{"key":"YQ==","target":"NONE"}]}',
    '{"compare":[{"key":"YQ==","result":9}]}',
    '{"lease":"-1","key":"fg=="}',
)
_ODD_V3 = st.one_of(
    st.builds(
        lambda path, raw: V3(path, raw=raw.encode()),
        st.sampled_from(
            ("kv/range", "kv/range", "kv/deleterange", "kv/txn", "kv/compaction", "lease/revoke", "lease/timetolive")
        ),
        st.sampled_from(_BODIES),
    ),
    st.builds(
        lambda path, raw: V3(path, raw=raw.encode()),
        st.sampled_from(("kv/put", "lease/grant")),
        st.sampled_from([b for b in _BODIES if "YQ==" not in b and b not in ("{}", "null")]),
    ),
    st.sampled_from(
        (
            V3("kv/range", method="GET"),
            V3("kv/none"),
            V3("kv/range/"),
            V3("/v3"),
            V3("/v3/"),
            V3("/v3alpha/kv/range"),
            V3("/v3beta/kv/range", {"key": Key(b"a")}),
            V3("/v3beta/kv/put", {"key": Key(b"a")}),
            V3("kv/put", method="PUT", raw=b"{}"),
            V3("kv/range", method="DELETE", raw=b"{}"),
            V3("auth/enable"),
            V3("auth/authenticate", {"name": "root", "password": "x"}),
            V3("auth/user/list"),
            V3("auth/role/list"),
            V3("auth/user/get", {"name": "none"}),
            V3("auth/role/get", {"role": "none"}),
            V3("auth/user/add", {"name": ""}),
            V3("auth/user/delete", {"name": "none"}),
            V3("maintenance/alarm", {"action": "GET"}),
            V3("election/leader", {"name": Key(b"none")}),
            V3("lock/unlock", {"key": Key(b"none")}),
            V3("cluster/member/remove", {"ID": "5"}),
            V3("cluster/member/promote", {"ID": "5"}),
            V3("cluster/member/update", {"ID": "5", "peerURLs": ["http://127.0.0.1:1"]}),
        )
    ),
)
_STEP_V3 = weighted(
    (4, _PUTS_V3),
    (4, _calls("kv/range", _range_request())),
    (2, _calls("kv/deleterange", _delete_request())),
    (5, _calls("kv/txn", _transaction())),
    (3, _LEASES),
    (1, st.builds(V3, st.just("watch"), _watch_request())),
    (1, _calls("kv/compaction", st.builds(lambda revision: {"revision": revision}, _REV))),
    (2, _ODD_V3),
)
_PRELUDES_V3: tuple[tuple[V3, ...], ...] = (
    (),
    (put_v3(b"a"), put_v3(b"a", "Mg==")),
    (
        put_v3(b"b"),
        V3("lease/grant", {"ID": Lease(0), "TTL": 60}),
        put_v3(b"a", "Mg==", lease=Lease(0)),
        put_v3(b"c"),
        put_v3(b"b", "Mg=="),
        put_v3(b"a/b", "Mw==", lease=Lease(0)),
    ),
    (
        V3("lease/grant", {"ID": Lease(1), "TTL": 100}),
        put_v3(b"a"),
        put_v3(b"b", lease=Lease(1)),
        V3("kv/deleterange", {"key": Key(b"a")}),
        put_v3(b"a", "Mg=="),
        V3("kv/compaction", {"revision": Rev(2)}),
    ),
)
EXAMPLES_V3 = st.builds(
    lambda prelude, steps: [*prelude, *steps],
    st.sampled_from(_PRELUDES_V3),
    st.lists(_STEP_V3, min_size=5, max_size=14),
)


@pytest.mark.soak
@settings(FUZZ, max_examples=repeats(80, 250))
@given(steps=EXAMPLES_V3)
def test_v3_answers_are_etcds(pair_v3: Pair, steps: list[V3]) -> None:
    """Ranges, puts, deletions, nested transactions, compaction, leases, watches, wrong bodies."""
    same(*play_v3(pair_v3, steps))
