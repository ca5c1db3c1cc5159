"""The time until a clone of WordPress on replicated storage is healthy, while readers load the original."""

from __future__ import annotations

import json
import os
import subprocess
import time
from statistics import median

from cli.demo.wordpress.readers import Readers
from cli.demo.wordpress.steps import APP, Steps

from ..blog import running
from ..lab import QUICK, Lab
from ..table import Row

GOAL_S = 20.0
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
