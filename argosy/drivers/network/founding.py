"""Marks the data directory of a host that has founded a cluster, until it has decided whether that gets a network."""

from __future__ import annotations

from pathlib import Path


def founding_mark(base: Path) -> Path:
    """The mark in the data directory ``base``."""
    return base / "network" / "founding"


def mark_founding(base: Path) -> None:
    """Create the mark."""
    founding_mark(base).parent.mkdir(mode=0o700, exist_ok=True)
    founding_mark(base).touch()
