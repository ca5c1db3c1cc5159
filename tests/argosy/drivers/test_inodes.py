"""Images are also removed when the engine's disk runs out of inodes."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.images.pulled import PulledImages
from argosy.drivers.images.space import space_of


@pytest.mark.parametrize(
    ("inodes", "free", "is_short"), [(8_000, 1_520, True), (8_000, 6_000, False), (0, 0, False), (10**8, 10**6, False)]
)
def test_inodes_count_as_space(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, inodes: int, free: int, is_short: bool
) -> None:
    usage = os.statvfs_result((4096, 4096, 5 * 10**6, 5 * 10**6, 5 * 10**6, inodes, free, free, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda _: usage)
    monkeypatch.setattr(PulledImages, "space", lambda _: space_of(tmp_path))
    assert PulledImages(Engine(f"unix://{tmp_path}/absent"), tmp_path / "list").is_short_of_space() == is_short
