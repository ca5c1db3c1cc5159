"""Hosts of two versions apply the same log, and must come to the same state."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from argosy_core.rules.version import VERSION, is_older

from ...previous import (
    FORMAT_0_2,
    FORMAT_0_3,
    FORMAT_0_4,
    FORMAT_0_5,
    FORMAT_0_6,
    FORMAT_0_7,
    FORMAT_0_8,
    FORMAT_0_9,
    FORMAT_0_10,
    LAST_OF_0_1,
    PREVIOUS,
    python_for,
    unpack_previous,
    version_of,
)
from ...test_tidy import ROOT


def applied(source: Path) -> list[str]:
    """Random commands, each with the state after it, as the store of one version does it."""
    done = subprocess.run(
        [python_for(source), str(Path(__file__).with_name("applied.py")), "1", "10000"],
        env={**os.environ, "PYTHONPATH": str(source)},
        capture_output=True,
        text=True,
        check=True,
    )
    return done.stdout.splitlines()


@pytest.mark.parametrize(
    "commit",
    [
        PREVIOUS,
        *(
            pytest.param(
                one, marks=pytest.mark.thorough("The previous release and the first one run before each merge.")
            )
            for one in (
                FORMAT_0_10,
                FORMAT_0_9,
                FORMAT_0_8,
                FORMAT_0_7,
                FORMAT_0_6,
                FORMAT_0_5,
                FORMAT_0_4,
                FORMAT_0_3,
                FORMAT_0_2,
            )
        ),
        LAST_OF_0_1,
    ],
    ids=["previous", "0.10.0", "0.9.0", "0.8.0", "0.7.0", "0.6.0", "0.5.0", "0.4.0", "0.3.0", "0.2.0", "0.1.0"],
)
def test_an_earlier_version_comes_to_the_same_state(tmp_path: Path, commit: str) -> None:
    source = unpack_previous(tmp_path, commit)
    assert is_older(version_of(source), VERSION)
    now, before = applied(ROOT), applied(source)
    different = next((pair for pair in zip(now, before, strict=True) if pair[0] != pair[1]), None)
    assert different is None, "a command has another outcome than in the earlier version"
