"""Reads the queries of the dashboards, as Grafana would send them."""

from __future__ import annotations

import json
from pathlib import Path

FOLDER = Path(__file__).resolve().parents[2] / "deploy" / "grafana"
SITES = FOLDER / "sites.json"
INTERNALS = FOLDER / "argosy.json"


def queries_of(dashboard: Path) -> list[str]:
    """Return the queries of all panels and annotations."""
    board = json.loads(dashboard.read_text())
    found = [target["expr"] for panel in board["panels"] for target in panel.get("targets", ())]
    return found + [note["expr"] for note in board["annotations"]["list"] if "expr" in note]


def filled(query: str, cluster: str = "test", rate_interval: str = "10s") -> str:
    """Replace Grafana's variables."""
    values = {
        "__rate_interval": rate_interval,
        "__interval": "1s",
        "__range": "1m",
        "cluster": cluster,
        "instance": ".*",
    }
    for name, value in values.items():
        query = query.replace(f"${name}", value)
    assert "$" not in query, f"a variable is not filled in: {query}"
    return query
