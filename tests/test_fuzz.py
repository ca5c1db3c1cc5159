"""A few inputs for each target of ``make fuzz``, and all that once broke something."""

from __future__ import annotations

import logging
from pathlib import Path

import cbor2
import pytest

from argosy_core.store import snapshot
from argosy_core.store.wal import DamagedLogError

from .fuzz import apis
from .fuzz.inputs import run
from .fuzz.targets import REGRESSIONS, TARGETS


@pytest.mark.parametrize(
    "inputs", [40, pytest.param(200, marks=pytest.mark.thorough("Fewer inputs run before each merge."))]
)
@pytest.mark.parametrize("target", TARGETS)
def test_garbage_is_refused(target: str, inputs: int) -> None:
    """Everything that reads what strangers send says what is wrong, and nothing else comes out."""
    for example in TARGETS[target].examples():
        TARGETS[target].read(example)
    run(target, inputs)


@pytest.mark.parametrize("case", sorted(REGRESSIONS.glob("*/*")), ids=lambda case: f"{case.parent.name}-{case.name}")
def test_what_once_broke_something_is_read_or_refused(case: Path) -> None:
    """Inputs that a fuzzer has found."""
    TARGETS[case.parent.name].read(case.read_bytes())


def test_a_valid_call_of_the_grpc_target_reaches_the_store() -> None:
    """Otherwise its garbage would test nothing but the refusal of its headers."""
    apis.grpc(bytes([apis.GRPC_METHODS.index("/etcdserverpb.KV/Put")]) + b"\x0a\x01a")
    assert b"a" in apis._gateway().peer.store.live


def test_only_errors_logged_while_a_client_is_served_are_faults() -> None:
    logger = logging.getLogger("argosy.gateway")
    apis.serve(lambda _: None)
    logger.error("of another test")
    apis.serve(lambda _: None)
    with pytest.raises(AssertionError, match="of this client"):
        apis.serve(lambda _: logger.error("of this client"))


def test_a_snapshot_whose_records_do_not_fit_together_is_called_damaged() -> None:
    records = [
        ["meta", 1, 1, [["m1"], [], [], []]],
        ["head", 3, None, 1000, 0, 10_000, 3_600_000, 0],
        ["events", [[3, [], 0, 1000, []]]],
        ["end", 2],
    ]
    with pytest.raises(DamagedLogError, match="None"):
        snapshot.load("snap", snapshot.MAGIC + b"".join(snapshot._record(cbor2.dumps(one)) for one in records))
