"""The alerts about processors, memory and disks fire for a lasting shortage only."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from .prometheus import check_rules

#: The metric of each alert, and the one that it is a share of.
ALERTS = {
    "ArgosyDiskFilling": ("machine_disk_used_ratio", "machine_disk_size_bytes"),
    "ArgosyMachineMemoryLow": ("machine_memory_bytes", "machine_memory_total_bytes"),
    "ArgosyMachineBusy": ("machine_cpus_busy", "machine_cpus"),
    "ArgosyUnitNearMemoryLimit": ("unit_memory_bytes", "unit_memory_limit_bytes"),
}
SHARES = {"short": "0.99x60", "calm": "0.5x60", "spike": "0.5x56 0.99x3"}


@pytest.mark.skipif(not shutil.which("promtool"), reason="promtool missing; as root: apt-get install prometheus")
def test_only_a_lasting_shortage_raises_alerts(tmp_path: Path) -> None:
    series = [
        {"series": f'argosy_{name}{{instance="{instance}"}}', "values": values}
        for part, whole in ALERTS.values()
        for instance, shares in SHARES.items()
        for name, values in ((part, shares), (whole, "1x60"))
    ]
    check = {
        "expr": 'count by (alertname, instance) (ALERTS{alertstate="firing"})',
        "eval_time": "60m",
        "exp_samples": [{"labels": f'{{alertname="{alert}", instance="short"}}', "value": 1} for alert in ALERTS],
    }
    case = {"interval": "1m", "input_series": series, "promql_expr_test": [check]}
    check_rules(case, tmp_path)
