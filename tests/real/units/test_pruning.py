"""Sets that version 0.2.0 has stored are pruned safely, by clients and hosts of both versions."""

from __future__ import annotations

import shutil
from pathlib import Path

from ...previous import install_previous
from ..cluster import port_offset, run_argosy

#: Version 0.2.0, the last that identifies a set by its name alone.
BY_NAME = "b95273d28566c889f650affd6a6794c41aa51f04"


def test_two_applications_in_one_set_survive_the_upgrade_and_a_rollback(tmp_path: Path) -> None:
    old = {"PYTHONPATH": str(install_previous(tmp_path / "previous", BY_NAME))}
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
            assert "--set" in run("unit", "apply", "billing/deploy", "--prune", status=2)
            assert "unknown unit" in run("unit", "destroy", "n@/srv/blog", status=2)

            run("down", *place, **old)
            run(*up)
            for client in (old, {}):
                assert "--set" in run("unit", "apply", "billing/deploy", "--prune", status=2, **client)
                assert "unknown unit" in run("unit", "destroy", "n@/srv/blog", status=2, **client)
            assert units() == ["billing", "blog", "comments"]
            run("unit", "apply", "billing/deploy", "--set", "billing", "--prune")
            run("unit", "apply", "checkout/deploy", "--prune")
            assert units() == ["billing", "blog"]

            run("down", *place)
            run(*up, **old)
            assert run("unit", "destroy", "billing/deploy/billing.service") == "billing.service: destroyed\n"
            run("unit", "start", "blog", **old)
        finally:
            run_argosy(tmp_path, "down", *place)
