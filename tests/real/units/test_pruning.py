"""Sets that version 0.2.0 has stored are pruned safely."""

from __future__ import annotations

import shutil
from pathlib import Path

from ...previous import FORMAT_0_2, install_previous
from ..cluster import port_offset, run_argosy


def test_two_applications_in_one_set_survive_the_upgrade(tmp_path: Path) -> None:
    """Version 0.2.0 is the last that identifies a set by its name alone."""
    old = {"PYTHONPATH": str(install_previous(tmp_path / "previous", FORMAT_0_2))}
    place = ("--dir", str(tmp_path / "cluster"))

    def run(*words: str, status: int = 0, **version: str) -> str:
        done = run_argosy(tmp_path, *words, **version)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr

    def units() -> list[str]:
        return [line.partition(".")[0] for line in run("unit", "files").splitlines()[1:]]

    for file in ("blog/deploy/blog", "blog/deploy/comments", "billing/deploy/billing"):
        (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / f"{file}.service").write_text("[Service]\nExecStart=/bin/sleep 3000\n")
    shutil.copytree(tmp_path / "blog", tmp_path / "checkout", ignore=shutil.ignore_patterns("comments.*"))
    with port_offset(1) as offset:
        up = ("up", "--machines", "1", *place, "--port-offset", str(offset), "--detach")
        try:
            run(*up, **old)
            run("unit", "apply", "blog/deploy", **old)
            run("unit", "apply", "billing/deploy", **old)
            run("down", *place, **old)
            run(*up)
            assert "--set" in run("unit", "apply", "billing/deploy", "--prune", status=2)
            assert "unknown unit" in run("unit", "destroy", "n@/srv/blog", status=2)
            assert units() == ["billing", "blog", "comments"]
            run("unit", "apply", "billing/deploy", "--set", "billing", "--prune")
            run("unit", "apply", "checkout/deploy", "--prune")
            assert units() == ["billing", "blog"]
        finally:
            run_argosy(tmp_path, "down", *place)
