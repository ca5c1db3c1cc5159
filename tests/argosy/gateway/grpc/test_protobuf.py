"""Converting protobuf directly gives the same messages as converting it through JSON."""

from __future__ import annotations

from typing import Any

import pytest

from argosy.gateway.grpc.protobuf import CLASSES, AnswerEncoder, from_document, to_document, to_fields
from argosy.gateway.v3 import convert
from argosy.gateway.v3.encoding import BadMessage, Form, lean, read
from argosy.gateway.v3.exchange import Header
from argosy_core.store.kv import Found
from argosy_core.store.store import Item

_PUT = {"key": b"\xff", "value": b"v", "lease": -1, "prev_kv": True}
_TXN: dict[str, Any] = {
    "compare": [{"key": b"a", "target": 3, "value": b"x"}, {"key": b"b", "result": 7, "version": 0}],
    "success": [{"request_put": _PUT}, {"request_range": {"key": b"a", "range_end": b"\0", "sort_order": 2}}],
    "failure": [{"request_txn": {"success": [{"request_delete_range": {"key": b"c", "prev_kv": True}}]}}, {}],
}
REQUESTS: list[tuple[str, dict[str, Any]]] = [
    ("PutRequest", _PUT),
    ("PutRequest", {}),
    ("TxnRequest", _TXN),
    ("UserRequest", {"name": "é", "options": {}}),
    ("MemberAddRequest", {"peerURLs": ["http://a", ""], "isLearner": True}),
    ("MoveLeaderRequest", {"targetID": 2**64 - 1}),
]


@pytest.mark.parametrize(("name", "given"), REQUESTS)
def test_protobuf_requests_have_the_same_fields_as_json(name: str, given: dict[str, Any]) -> None:
    """Also those that were not sent."""
    message = CLASSES[name](**given)
    assert to_fields(name, message) == read(name, to_document(message))


def test_requests_without_json_have_the_same_limits() -> None:
    """Entries of lists, and depth."""
    with pytest.raises(BadMessage, match="entries_max"):
        to_fields("TxnRequest", CLASSES["TxnRequest"](compare=[{}] * 3000))
    deep: dict[str, Any] = {}
    for _ in range(40):
        deep = {"success": [{"request_txn": deep}]}
    with pytest.raises(BadMessage, match="deeper"):
        to_fields("TxnRequest", CLASSES["TxnRequest"](**deep))


def test_answers_are_the_same() -> None:
    """Nested ones, with values that are zero."""
    item, other = Item(b"v", 1, 2, 3, 0, 0), Item(b"", 4, 5, 1, 7, 0)
    found = Found([(b"a", item), (b"b", other)], 2, False)
    asked = to_fields("TxnRequest", CLASSES["TxnRequest"](**_TXN))
    taken = {"succeeded": True, "responses": [item, found]}
    refused = {
        "succeeded": False,
        "responses": [{"succeeded": True, "responses": [[(b"c", item)]]}, Found([], 0, False)],
    }
    refused_asked = {**asked, "failure": [asked["failure"][0], asked["success"][1]]}

    def answers(form: Form) -> list[tuple[str, dict[str, Any]]]:
        return [
            ("RangeResponse", convert.range_answer(found, False, form)),
            ("RangeResponse", convert.range_answer(found, True, form)),
            ("PutResponse", convert.prev_answer(b"a", item, True, form)),
            ("PutResponse", convert.prev_answer(b"a", None, True, form)),
            ("DeleteRangeResponse", convert.delete_answer([(b"a", item)], True, form)),
            ("TxnResponse", convert.txn_answer(asked, taken, 9, form)),
            ("TxnResponse", convert.txn_answer(refused_asked, refused, 9, form)),
        ]

    for (name, plain), (_, document) in zip(answers(dict), answers(lean), strict=True):
        assert CLASSES[name](**plain) == from_document(name, document), plain


@pytest.mark.parametrize(
    ("name", "fields"),
    [
        ("PutResponse", {"prev_kv": None}),
        ("PutResponse", {"prev_kv": {"key": b"a"}}),
        ("RangeResponse", {"kvs": [], "more": False, "count": 0}),
        ("RangeResponse", {"kvs": [], "more": False, "count": 2}),
        ("DeleteRangeResponse", {"deleted": 1, "prev_kvs": []}),
        ("TxnResponse", {"succeeded": False, "responses": [{"response_put": {}}]}),
    ],
)
def test_an_answer_has_nothing_of_the_header_before_it(name: str, fields: dict[str, Any]) -> None:
    encoder = AnswerEncoder()
    for numbers in [(0, 0, 0, 0), (2**64 - 1, 1, 5, 1), (2**64 - 1, 1, 0, 1), (2, 1, 6, 1), (2, 3, 6, 1), (2, 3, 6, 2)]:
        header = dict(zip(("cluster_id", "member_id", "revision", "raft_term"), numbers, strict=True))
        expected = CLASSES[name](header=header, **fields).SerializeToString()
        assert encoder.encode(name, Header(*numbers), fields) == expected
