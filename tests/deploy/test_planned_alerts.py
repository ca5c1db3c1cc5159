"""The alert rules stay silent about maintenance windows and clones."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from .prometheus import check_rules

pytestmark = pytest.mark.skipif(not shutil.which("promtool"), reason="apt-get install prometheus")


def check(series: dict[str, str], label: str, expected: dict[str, int], folder: Path) -> None:
    """Compare the number of alerts that have ever fired, for each value of a label."""
    fired = {
        "expr": f'count by ({label}) (max_over_time(ALERTS{{alertstate="firing"}}[30m]))',
        "eval_time": "25m",
        "exp_samples": [{"labels": f'{{{label}="{value}"}}', "value": count} for value, count in expected.items()],
    }
    given = [{"series": name, "values": values} for name, values in series.items()]
    check_rules({"interval": "1m", "input_series": given, "promql_expr_test": [fired]}, folder)


def test_a_route_in_maintenance_raises_no_alert(tmp_path: Path) -> None:
    series = {}
    for route, paused in (("broken", "0x25"), ("closed", "1x10 0x15")):
        series[f'argosy_route_paused{{route="{route}"}}'] = paused
        series[f'argosy_ingress_instances{{route="{route}"}}'] = "0x10 1x15"
        series[f'argosy_ingress_requests_total{{route="{route}", code="5xx"}}'] = "0+60x10 600x15"
    check(series, "route", {"broken": 2}, tmp_path)


def test_the_units_of_a_clone_raise_no_alert(tmp_path: Path) -> None:
    series = {f'argosy_clone_service{{service="trial-{name}"}}': "1x25" for name in ("web", "db")}
    for unit in ("shop-web@1", "trial-web@1", "trial-db"):
        for name, values in {"failed": "1x25", "active": "1x25", "healthy": "0x25", "restarts_total": "0+2x25"}.items():
            series[f'argosy_unit_{name}{{unit="{unit}.service"}}'] = values
    check(series, "unit", {"shop-web@1.service": 3}, tmp_path)
