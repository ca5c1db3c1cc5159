"""`cluster upgrade` of three voters of the previous release under load: to a broken version, then to this one."""

from __future__ import annotations

import tempfile
import time
from dataclasses import asdict
from pathlib import Path

from tests.real.stock import StockSite, missing, packages
from tests.real.stock.serving import serving_site, under_load

from ..lab import Lab, MissingError
from ..table import Row

#: Seconds without a committed write that count as a lost quorum: the longest election timeout.
GAP_S_MAX = 1.5


def _measure(site: StockSite, kind: str, package: Path, expected: str) -> Row:
    with under_load(site) as seen:
        begun = time.monotonic()
        done = site.argosy("cluster", "upgrade", "--package", package)
        seconds = time.monotonic() - begun
    if expected not in done.stdout + done.stderr:
        raise RuntimeError(f"the upgrade to a {kind} version: {done.stderr}")
    return Row(
        f"cluster upgrade of three voters under load, {kind} version",
        f"{seconds:.0f} s; {len(seen.failures)} of {seen.requests} requests failed; {len(seen.restarted)} units "
        f"restarted; at most {seen.write_gap_s:.2f} s between writes",
        goal=f"none failed or restarted; a write every {GAP_S_MAX} s",
        met=not seen.failures and not seen.restarted and seen.write_gap_s <= GAP_S_MAX,
        data={"seconds": seconds, **asdict(seen)},
    )


def upgrade(lab: Lab) -> list[Row]:
    """On stock machines, over ssh."""
    if reason := missing():
        raise MissingError(reason)
    cases = [("broken", packages.broken(), "was rolled back"), ("good", packages.current(), "upgraded m")]
    with serving_site(Path(tempfile.mkdtemp(dir=lab.folder))) as site:
        return [_measure(site, *case) for case in cases]
