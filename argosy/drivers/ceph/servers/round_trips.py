"""Measures the distance to other machines on the path that Ceph uses. The functions block."""

from __future__ import annotations

import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from argosy_core.rules.storage.distances import ROUND_TRIP_S_MAX

from ...network.check import SMALL_PING_BYTES, ping

#: The fewest pings, and the seconds for which they go on while a machine seems distant or silent.
_SAMPLES_MIN = 10
_PATIENCE_S = 6.0
_ANSWER_S = 1.0
_PAUSE_S = 0.02


def measure(addresses: Sequence[str]) -> dict[str, float]:
    """Return the round trip to each address that answers.

    The kernel answers a ping, and the shortest one counts, so a busy host does not look like a distant one.
    """
    with ThreadPoolExecutor(len(addresses) or 1, "storage-pings") as pool:
        found = zip(addresses, pool.map(_samples, addresses), strict=True)
        return {address: min(samples) for address, samples in found if samples}


def _samples(address: str) -> list[float]:
    samples: list[float] = []
    deadline = time.monotonic() + _PATIENCE_S
    while (len(samples) < _SAMPLES_MIN or min(samples) > ROUND_TRIP_S_MAX) and time.monotonic() < deadline:
        began = time.monotonic()
        if ping(address, SMALL_PING_BYTES, _ANSWER_S):
            samples.append(time.monotonic() - began)
        time.sleep(_PAUSE_S)
    return samples
