"""The example of a weekly CI job, against a real host.  Only ``os build`` is replaced, by one that makes small systems."""

from __future__ import annotations

import os
import subprocess
import time
from pathlib import Path

from argosy.cli import examples
from argosy.cli.commands.updates.os_image import os_build

from ...waiting import wait_until
from ..cluster import Cluster, argosy_command, environment, running

WRAPPER = """#!/bin/sh
[ "$2" = "$FAILING" ] && exit 3
[ "$1" = os ] || exec "$REAL" "$@"
shift 2
printf '%s\\n' "$@" > build-options
echo "$HASH" > system.squashfs
printf '{"system": "system.squashfs", "hash": "%s"}' "$HASH"
"""


class Job:
    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self.cluster = cluster
        self.folder = folder
        (folder / "argosy").write_text(WRAPPER)
        (folder / "argosy").chmod(0o755)
        key = str(folder / "key")
        cluster.ok("release", "trust", "--public", cluster.ok("release", "keygen", key).strip(), "--key", key)

    def run(self, system_hash: str, failing: str = "", status: int = 0) -> str:
        variables = environment(
            self.cluster.home,
            ARGOSY_CONTEXT=str(self.cluster.context),
            PATH=f"{self.folder}:{os.environ['PATH']}",
            REAL=argosy_command(),
            HASH=system_hash,
            FAILING=failing,
        )
        words = [examples.folder() / "os/update-image.py", "--debian=13", "--key=key", "--", "--package", "htop"]
        done = subprocess.run(words, env=variables, cwd=self.folder, capture_output=True, text=True, check=False)
        assert done.returncode == status, done.stderr
        return done.stdout + done.stderr

    def releases(self) -> list[tuple[str, bool]]:
        return [(row["version"], row["rollout"]) for row in self.cluster.ask("release.list")]


def test_the_job_rolls_out_each_new_system_once_and_respects_a_halt(tmp_path_factory, tmp_path: Path) -> None:
    with running(tmp_path_factory.mktemp("cluster"), 1, slots=True) as cluster:
        cluster.ok("lock", "set-max", "0")  # These systems cannot be booted.
        job = Job(cluster, tmp_path)
        assert "'argosy release rollout' has failed" in job.run("aa", failing="rollout", status=1)
        assert job.releases() == [("debian13-aa", False)]
        given = os_build.make_context("build", (tmp_path / "build-options").read_text().splitlines()).params
        assert given["packages"] == ("htop",)

        assert job.run("aa") == "debian13-aa is being rolled out\n"
        assert job.run("aa", failing="rollout") == "debian13-aa is unchanged\n"
        assert job.releases() == [("debian13-aa", True)]

        cluster.ask("release.halt", reason="a bad day")
        assert "debian13-aa is halted: a bad day" in job.run("bb", status=1)
        assert job.releases() == [("debian13-bb", False), ("debian13-aa", True)]
        cluster.ask("release.resume")
        job.run("bb")
        assert job.releases() == [("debian13-bb", True), ("debian13-aa", False)]

        cluster.ask("release.halt")
        assert "debian13-bb is halted" in job.run("bb", status=1)
        created = cluster.ask("release.list")[0]["created"]
        wait_until("the release is a second old", lambda: time.time() > created + 1)
        cluster.ask("release.rollout", version="debian13-aa", plan={})
        assert "debian13-aa was rolled out instead" in job.run("bb", status=1)
        assert not list(tmp_path.glob("argosy-image-*"))
