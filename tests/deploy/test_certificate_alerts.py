"""The alerts about certificates, for long and short lifetimes and across a change of the leader."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

RULES = Path(__file__).resolve().parents[2] / "deploy" / "alerts.yml"
DAY_S = 86400
#: Days of lifetime, and days left.
CERTIFICATES = {"year": (365, 20), "ending": (365, 13), "urgent": (90, 2), "short": (6, 2), "short-ending": (6, 1)}


@pytest.mark.skipif(not shutil.which("promtool"), reason="promtool missing; as root: apt-get install prometheus")
def test_only_certificates_that_need_an_operator_raise_alerts(tmp_path: Path) -> None:
    series = {
        f'{metric}_seconds{{cluster="c", instance="m1", source="acme", name="{name}"}}': f"{days * DAY_S}x90"
        for name, figures in CERTIFICATES.items()
        for metric, days in zip(("lifetime", "remaining"), figures, strict=True)
    }
    series['problem{cluster="c", instance="m1", host="failing"}'] = "1x30 stale"
    series['problem{cluster="c", instance="m2", host="failing"}'] = "_x33 1x60"
    series['problem{cluster="c", instance="m1", host="new"}'] = "0x60 1x5 0x30"
    raised = [("Ends", "name", name) for name in ("ending", "urgent", "short-ending")]
    raised += [("Expires", "name", "urgent"), ("Fails", "host", "failing")]
    case = {
        "interval": "1m",
        "input_series": [{"series": f"argosy_ingress_certificate_{name}", "values": v} for name, v in series.items()],
        "promql_expr_test": [
            {
                "expr": 'count by (alertname, name, host) (ALERTS{alertstate="firing"})',
                "eval_time": "66m",
                "exp_samples": [
                    {"labels": f'{{alertname="ArgosyIngressCertificate{alert}", {label}="{value}"}}', "value": 1}
                    for alert, label, value in raised
                ],
            }
        ],
    }
    path = tmp_path / "test.yml"
    path.write_text(yaml.safe_dump({"rule_files": [str(RULES)], "tests": [case]}))
    done = subprocess.run(["promtool", "test", "rules", str(path)], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
