"""Which messages the JSON gateway accepts."""

from __future__ import annotations

from itertools import combinations

import pytest

from argosy.gateway.v3 import encoding
from argosy.gateway.v3.encoding import BadMessage

OPERATIONS = {
    "requestRange": {"key": "L2E="},
    "request_put": {"key": "L2E="},
    "request_delete_range": {"key": "L2E="},
    "request_txn": {},
}


@pytest.mark.parametrize("pair", [*combinations(OPERATIONS, 2)])
def test_an_operation_with_two_requests_is_refused(pair: tuple[str, str]) -> None:
    """Otherwise rights could be checked for one request, and the other be carried out."""
    with pytest.raises(BadMessage, match="not several"):
        encoding.read("TxnRequest", {"success": [{name: OPERATIONS[name] for name in pair}]})


def test_a_null_request_counts_as_absent() -> None:
    [operation] = encoding.read("TxnRequest", {"failure": [{**dict.fromkeys(OPERATIONS), "request_txn": {}}]})[
        "failure"
    ]
    assert [name for name, given in operation.items() if given is not None] == ["request_txn"]
