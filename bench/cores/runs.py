"""Runs a scenario in a process of its own, on this version of Argosy or on the previous release."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import msgspec

from tests.previous import python_for

from ..fleets.hollow_apps import Size
from ..lab import Lab
from ..programs import ROOT, bound, environment
from .charges import Charges
from .scenarios import Figures

#: The figures of each step that has ended, by its name.
Run = dict[str, Figures]


def run(lab: Lab, scenario: str, size: Size, charges: Charges, *options: str, source: Path = ROOT) -> Run:
    """Run a scenario, and report each step as it ends. After a failure, the result lacks the remaining steps."""
    words = [scenario, *map(str, size), "--charges", msgspec.json.encode(charges).decode(), *options]
    command = [*bound(), python_for(source), "-m", "bench.cores", *words]
    variables = environment(PYTHONPATH=str(source), PYTHONHASHSEED="0", TMPDIR=str(lab.folder))
    steps: Run = {}
    with subprocess.Popen(command, cwd=source, env=variables, stdout=subprocess.PIPE, text=True) as process:
        try:
            for line in process.stdout:
                lab.say(line.strip())
                steps.update(json.loads(line))
        finally:
            process.kill()
    return steps
