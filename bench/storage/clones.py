"""The time until a clone or a preview of WordPress on replicated storage works, while readers load the original."""

from __future__ import annotations

import json
import os
import ssl
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPException
from statistics import median

from argosy.cli.demo.stage import STEP_S
from argosy.cli.demo.wordpress.blog import Blog
from argosy.cli.demo.wordpress.readers import Readers
from argosy.cli.demo.wordpress.steps import APP, Steps

from ..blog import running
from ..lab import QUICK, Lab
from ..table import Row
from ..waiting import until

GOAL_S = 20.0
#: The seconds that a preview may take beyond the application's own start.
PREVIEW_GOAL_S = 30.0
_PREVIEW_HOST = "pr-7.previews.test"
#: The uploads are files of 50 MB.
_FILE_BYTES, _FILES, _QUICK_FILES = 50_000_000, 100, 5
_UPLOADS = "/usr/share/wordpress/wp-content/uploads"


def wordpress(lab: Lab) -> list[Row]:
    """A clone of WordPress with 5 GB on replicated storage."""
    files = _QUICK_FILES if lab.effort.load_s <= QUICK.load_s else _FILES
    times, copies = [], []
    with running(lab, uploads_gib=8) as demo:
        steps = demo.steps
        _fill(lab, steps, files)
        with Readers(demo.blogs, demo.post) as readers:
            for _ in range(min(lab.effort.few, 3)):
                begun = time.time()
                _argosy(steps, "app", "clone", APP, "trial")
                times.append(time.time() - begun)
                copies.append(json.loads(_argosy(steps, "app", "releases", "trial", "--json"))[0]["began"] - begun)
                lab.say(
                    f"cloned in {times[-1]:.1f} s, {copies[-1]:.1f} s for the data; {len(readers.failures)} failures"
                )
                _argosy(steps, "app", "exec", "trial", "wordpress", "cmp", f"{_UPLOADS}/1", f"{_UPLOADS}/{files}")
                _argosy(steps, "app", "remove", "trial")
    failed, seconds = len(readers.failures), median(times)
    return [
        Row(
            f"clone of WordPress with {files * _FILE_BYTES / 1e9:g} GB, until healthy",
            f"{seconds:.1f} s; {failed} of {readers.answers.total() + failed:,} requests failed",
            goal=f"<= {GOAL_S:g} s, none fails",
            met=seconds <= GOAL_S and not failed,
            note=f"its release began after {median(copies):.1f} s; load average {os.getloadavg()[0]:.1f}",
            data={"s": times, "s until the release": copies, "failures": readers.failures[:5]},
        )
    ]


def preview(lab: Lab) -> list[Row]:
    """A preview of WordPress with 5 GB on replicated storage, whose branch changes the service ``wordpress``."""
    files = _QUICK_FILES if lab.effort.load_s <= QUICK.load_s else _FILES
    with running(lab, uploads_gib=8) as demo:
        steps = demo.steps
        first = json.loads(_argosy(steps, "app", "releases", APP, "--json"))[0]
        _fill(lab, steps, files)
        _argosy(steps, "app", "previews", APP, "--route", "web=*.previews.test,allow=0.0.0.0/0")
        branch = steps.project / "branch.yaml"
        branch.write_text("services: {wordpress: {environment: {SITE: '${ARGOSY_PREVIEW_URL}'}}}")
        sources = [f"--file={steps.project / name}" for name in ("compose.yaml", "compose.override.yaml", branch)]
        trust = ssl.create_default_context(cadata=steps.authority)
        site = Blog(next(iter(demo.cluster.machines.values())).address, trust, host=_PREVIEW_HOST)
        with Readers(demo.blogs, demo.post) as readers, ThreadPoolExecutor(1) as threads:
            lab.say("deploying the preview")
            begun = time.time()
            job = threads.submit(_argosy, steps, "app", "deploy", str(steps.project), *sources, "--preview", "pr-7")

            def answers() -> bool:
                if job.done():
                    job.result()  # It raises the error of a command that has failed.
                return _has(site, demo.post.picture)

            until("the preview's picture", answers, 3 * STEP_S, 0.5)
            seconds = time.time() - begun
            lab.say(f"its URL answers after {seconds:.1f} s\n{job.result()}")
            whole_command = time.time() - begun
        volumes = json.loads(_argosy(steps, "volume", "list", "--json"))
        clone = json.loads(_argosy(steps, "app", "previews", APP, "--json"))[0]["app"]
        live, changed = json.loads(_argosy(steps, "app", "releases", clone, "--json"))
        _argosy(steps, "app", "exec", clone, "wordpress", "cmp", f"{_UPLOADS}/1", f"{_UPLOADS}/{files}")
    failed = len(readers.failures)
    own_start = live["ended"] - live["began"]
    stages = {
        "until the data": live["began"] - begun,
        "the live release": own_start,
        "the client's build": changed["began"] - live["ended"],
        "the branch's release": changed["ended"] - changed["began"],
        "the whole command": whole_command,
        "production's first release": first["ended"] - first["began"],
    }
    return [
        Row(
            f"preview of WordPress with {files * _FILE_BYTES / 1e9:g} GB, until its URL answers",
            f"{seconds:.1f} s, of which its start takes {own_start:.1f} s; "
            f"{failed} of {readers.answers.total() + failed:,} requests failed",
            goal=f"<= {PREVIEW_GOAL_S:g} s plus its start, none fails",
            met=seconds - own_start <= PREVIEW_GOAL_S and not failed,
            note="; ".join(
                [*(f"{stage} {took:.1f} s" for stage, took in stages.items()), f"load average {os.getloadavg()[0]:.1f}"]
            ),
            data={
                "s": seconds,
                "stages": stages,
                "changed": sorted(changed["changes"]),
                "kinds of volumes": sorted({volume["kind"] for volume in volumes}),
                "failures": readers.failures[:5],
            },
        )
    ]


def _has(site: Blog, path: str) -> bool:
    with suppress(OSError, HTTPException):
        return bool(site.request(path)[1])
    return False


def _fill(lab: Lab, steps: Steps, files: int) -> None:
    lab.say(f"writing {files} files of uploads")
    script = (
        f"cd {_UPLOADS}; head -c {_FILE_BYTES} /dev/urandom > /tmp/noise; "
        f"for n in $(busybox seq {files}); do cp /tmp/noise $n; sync $n; done"
    )
    _argosy(steps, "app", "exec", APP, "wordpress", "sh", "-ec", script)


def _argosy(steps: Steps, *words: str) -> str:
    done = subprocess.run(
        [*steps.command_line, *words], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
    )
    if done.returncode:
        raise RuntimeError(f"argosy {' '.join(words)}: {done.stderr}")
    return done.stdout
