"""The drop-ins that apply to a unit, and their order, are those that systemd finds."""

from __future__ import annotations

import os
import random
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from argosy.cli.units.files import read_file

pytestmark = [pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd: apt-get install systemd")]
FILES = {"a-b-c": "a-b-c", "a-b-c@i": "a-b-c@", "a-b-c@j": "a-b-c@", "a--b-": "a--b-"}
STEMS = [prefix + tail for prefix in ("a-b-c", "a-b-", "a-b", "a-", "a--") for tail in ("", "@", "@i")]


@pytest.mark.parametrize("seed", range(3))
def test_systemd_finds_the_same_drop_ins(tmp_path: Path, seed: int) -> None:
    choose = random.Random(seed)
    for folder in ["service.d", *(f"{stem}.service.d" for stem in STEMS)]:
        (tmp_path / folder).mkdir()
        for number in choose.sample(range(40), 12):
            (tmp_path / folder / f"{number}.conf").write_text("[Service]\n")
    for stem, file in FILES.items():
        path = tmp_path / f"{file}.service"
        path.write_text("[Unit]\nDefaultDependencies=no\n[Service]\nExecStart=/bin/true\n")
        variables = os.environ | {"SYSTEMD_UNIT_PATH": str(tmp_path), "SYSTEMD_LOG_LEVEL": "debug"}
        command = ["systemd-analyze", "verify", "--man=no", f"{stem}.service"]
        dump = subprocess.run(command, env=variables, capture_output=True, text=True, check=True).stdout
        origins = read_file(str(path)).merged()[1]
        found = origins.instances.get(stem.partition("@")[2], origins).paths[1:]
        assert found == re.findall(r"DropIn Path: (.*)", dump), stem
