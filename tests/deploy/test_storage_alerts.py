"""The alerts of the replicated storage fire when they should."""

from __future__ import annotations

from pathlib import Path

from metrics.catalogue import CATALOGUE

from .prometheus import check_rules
from .test_prometheus import _needs


def test_a_storage_that_degrades_and_then_fills_up(tmp_path: Path) -> None:
    _needs("promtool")
    series = {
        'argosy_storage_state{state="degraded"}': "0x10 1x20 0x10",
        'argosy_storage_state{state="blocked"}': "0x31 1x10",
        "argosy_storage_used_bytes": "50x31 95x10",
        "argosy_storage_size_bytes": "100x42",
    }
    assert {name.partition("{")[0] for name in series} <= set(CATALOGUE)
    checks = [
        {
            "expr": 'count by (alertname) (ALERTS{alertstate="firing", alertname=~"ArgosyStorage.*"})',
            "eval_time": time,
            "exp_samples": [{"labels": f'{{alertname="ArgosyStorage{name}"}}', "value": 1} for name in names],
        }
        for time, names in {"20m": [], "30m": ["Degraded"], "40m": ["Blocked", "NearlyFull"]}.items()
    ]
    inputs = [{"series": name, "values": values} for name, values in series.items()]
    check_rules({"interval": "1m", "input_series": inputs, "promql_expr_test": checks}, tmp_path)
