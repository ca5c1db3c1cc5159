"""Which hosts have an earlier version."""

from __future__ import annotations

import json
import tomllib

from fleet.version import VERSION, is_older, older_voters

from ..test_tidy import ROOT


def test_versions_are_compared_by_numbers() -> None:
    assert is_older("0.9.0", "0.10.0")
    assert not is_older("0.10.0", "0.9.0")
    assert not is_older("0.2.0", "0.2.0")


def test_older_voters_are_found() -> None:
    """The version before 0.2.0 did not write its number into the record."""
    records = [
        json.dumps(record).encode()
        for record in (
            {"name": "new", "role": "voter", "argosy": "0.2.0"},
            {"name": "old", "role": "voter"},
            {"name": "agent", "role": "agent"},
        )
    ]
    assert older_voters(records, "0.2.0") == ["old"]


def test_the_package_has_the_version_that_hosts_report() -> None:
    assert tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"] == VERSION
