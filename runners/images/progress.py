"""Adds up the progress that an engine reports for each layer of a pull."""

from __future__ import annotations

from collections.abc import Mapping

#: The statuses of a layer that has arrived in full.
_ARRIVED = ("Verifying Checksum", "Download complete", "Extracting", "Pull complete")


class PullProgress:
    """The bytes of one attempt. One thread adds the engine's lines, and any thread may read the sums."""

    def __init__(self) -> None:
        self.received = 0
        #: The engine states a layer's size only when its download begins, so this grows.
        self.size = 0
        self._layers: dict[object, tuple[int, int]] = {}

    def add(self, line: Mapping[str, object]) -> None:
        """Count a decoded line of the engine's answer."""
        layer = line.get("id")
        detail = line.get("progressDetail")
        old_received, old_size = self._layers.get(layer, (0, 0))
        if line.get("status") == "Downloading" and isinstance(detail, dict):
            received = int(detail.get("current", 0))
            size = max(received, int(detail.get("total", 0)))
        elif line.get("status") in _ARRIVED:
            received = size = old_size
        else:
            return
        self._layers[layer] = received, size
        self.size += size - old_size
        self.received += received - old_received
