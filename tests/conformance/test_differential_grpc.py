"""The same gRPC calls to etcd 3.5 and to Argosy: a conversation on a watch stream, and the fields of maintenance."""

from __future__ import annotations

from typing import Any

import pytest

from ..real.api.test_grpc import b64, client, watching
from ..waiting import PATIENCE_S
from .servers import Pair, Server


def _conversation(server: Server) -> list[Any]:
    """The messages of a stream, with the revisions of their headers counted from its start."""
    watch = {"key": b64("/talk"), "watch_id": 7}
    with client(f"127.0.0.1:{server.client_ports[0]}") as one, watching(one) as (said, ask):
        base, heard = one.put("/talk", "")["header"]["revision"], []

        def hear(request: dict[str, Any] | None) -> None:
            """Send a request; without one, write the key."""
            if request is None:
                one.put("/talk", "new")
            else:
                ask(request)
            message = said.get(timeout=PATIENCE_S)
            revision = message.pop("header")["revision"] - base
            heard.append((revision, [event["kv"].get("value") for event in message.pop("events", ())], message))

        hear({"create_request": watch})
        hear({"create_request": watch})
        hear({"create_request": {"key": b64("b"), "range_end": b64("a")}})
        one.put("/talk-elsewhere", "")
        hear({"progress_request": {}})
        hear(None)
        hear({"create_request": {"key": b64("/talk-elsewhere")}})
        ask({"cancel_request": {"watch_id": 99}})
        hear({"cancel_request": {}})
        ask(None)  # closes the client's half
        hear(None)
        hear(None)
    return heard


def test_a_watch_stream_says_what_etcds_says(pair_v3: Pair) -> None:
    assert _conversation(pair_v3.ours) == _conversation(pair_v3.theirs)


@pytest.mark.parametrize(
    ("service", "method", "of_3_6"),
    [
        ("Maintenance", "Status", {"dbSizeQuota"}),
        ("Maintenance", "HashKV", {"hash_revision"}),
        ("Maintenance", "Hash", set()),
        ("Maintenance", "Alarm", set()),
        ("Maintenance", "Defragment", set()),
        ("Cluster", "MemberList", set()),
        ("Auth", "AuthStatus", set()),
    ],
)
def test_an_answer_has_etcds_fields(pair_v3: Pair, service: str, method: str, of_3_6: set[str]) -> None:
    """The calls require a leader, which there is."""
    fields = []
    for server in pair_v3:
        with client(f"127.0.0.1:{server.client_ports[0]}") as one:
            one.put("/fields", "")
            call = one.call(f"etcdserverpb.{service}", method)
            answer = call({}, metadata=[("hasleader", "true")], timeout=PATIENCE_S)
            fields.append({*answer, *answer.get("header", ()), *answer.get("members", [()])[0]})
    assert fields[1] == fields[0] | of_3_6
