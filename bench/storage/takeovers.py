"""The loss of the first of two servers, with a large application whose backups are behind a slow link."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple
from unittest import mock

from tests.previous import install_previous, version_of
from tests.real.apps.project import RELEASE_S
from tests.real.network.site import missing
from tests.real.recovery import takeover
from tests.real.recovery.pair import S3_PORT, UPLOAD_BYTES, Pair, pair
from tests.waiting import wait_until

from ..lab import Lab, MissingError
from ..table import Row

_LINK = "tc qdisc add dev eth0 root tbf rate 100mbit burst 256k latency 100ms"
_PGBENCH = ("pgbench", "--username=postgres", "postgres")
_NEW_FILES = 20
_TAKEOVER_S_MAX = 60.0
_RATIO_MAX = 1 / 5
_FETCHED_RATIO_MAX = 2.0


class _Run(NamedTuple):
    seconds: float
    lost_entries: int  # of those from before the backup
    has_all_uploads: bool
    added_bytes: int
    fetched_bytes: int


def first_of_two(lab: Lab) -> list[Row]:
    """The time until the site answers, relative to the previous release, and the cost of keeping the copies."""
    lab.need("tc")
    if reason := missing():
        raise MissingError(reason)
    lab.unshare()
    ours = _measure(lab, Pair.take_over, keeps_copies=True)
    previous = install_previous(lab.folder / "takeover-source")
    with mock.patch.dict(os.environ, PYTHONPATH=str(previous)):
        theirs = _measure(lab, takeover.by_hand, keeps_copies=False)
    files, scale = lab.effort.uploads
    ratio = ours.seconds / theirs.seconds
    fetched = ours.fetched_bytes / ours.added_bytes
    return [
        Row(
            f"a takeover of PostgreSQL (scale {scale}) and {files:,} uploads ({files * UPLOAD_BYTES / 1e9:g} GB)",
            f"the site answers after {ours.seconds:.0f} s",
            f"{version_of(previous)}: {theirs.seconds:.0f} s",
            f"{ratio:.2f}",
            goal=f"under {_TAKEOVER_S_MAX:g} s, and a fifth of the time",
            met=ours.seconds < _TAKEOVER_S_MAX and ratio <= _RATIO_MAX,
            note=f"load {os.getloadavg()[0]:.1f}",
            data={"argosy": ours._asdict(), "previous": theirs._asdict()},
        ),
        Row(
            f"keeping the standby's copies after {_NEW_FILES} new uploads",
            f"{ours.fetched_bytes / 1e6:.1f} MB fetched; the backup has added {ours.added_bytes / 1e6:.1f} MB",
            ratio=f"{fetched:.2f}",
            goal="at most twice what the backup has added",
            met=fetched <= _FETCHED_RATIO_MAX,
        ),
        Row(
            "what the takeover loses of the newest backup",
            f"{ours.lost_entries} entries; the uploads {'are the same' if ours.has_all_uploads else 'differ'}",
            goal="nothing",
            met=not ours.lost_entries and ours.has_all_uploads,
        ),
    ]


def _measure(lab: Lab, take_over: Callable[[Pair], str], keeps_copies: bool) -> _Run:
    """Only the takeover's link is slow, which saves the time of the first transfers."""
    files, scale = lab.effort.uploads
    folder = Path(tempfile.mkdtemp(dir=lab.folder))
    with ThreadPoolExecutor(1) as thread, pair(folder) as book:
        site = book.site

        def back_up() -> None:
            book.back_up()
            if keeps_copies:
                book.await_copies(3 * RELEASE_S)

        lab.say("filling the database and the uploads")
        site.inside("guestbook-db", *_PGBENCH, "--initialize", f"--scale={scale}", seconds=RELEASE_S).check_returncode()
        load = (*_PGBENCH, "--rate=20", "--time=86400")
        writer = thread.submit(site.inside, "guestbook-db", *load, seconds=86400)  # It ends with the machine.
        book.upload(files)
        book.add_standby()
        lab.say("the first backup")
        back_up()

        site.client.ok(*_LINK.split())
        site.client.ok("iptables", "-A", "OUTPUT", "-d", site[2].address, "-p", "tcp", "--sport", str(S3_PORT))
        book.upload(_NEW_FILES)
        uploads = book.uploads()
        with book.under_writes():
            saved = set(book.acknowledged)
            stored = _size(folder / "s3")
            back_up()
            added = _size(folder / "s3") - stored
            fetched = int(site.client.ok("iptables", "-nvxL", "OUTPUT").splitlines()[-1].split()[1])
            if writer.done():
                raise RuntimeError(f"pgbench has ended: {writer.result().stderr}")
            subprocess.run(["sync"], check=True)  # The machines share a disk, which a lost one would not keep busy.
            site.lose(1)

        lab.say("the takeover")
        began = time.monotonic()
        with ThreadPoolExecutor(1) as administrator:
            command = administrator.submit(take_over, book)
            entries = wait_until("the site", lambda: site.asked == 2 and book.entries(), 3 * RELEASE_S, 0.5)
            seconds = time.monotonic() - began
            lab.say(command.result())
        run = _Run(seconds, len(saved - entries), book.uploads() == uploads, added, fetched)
    shutil.rmtree(folder)
    lab.say(str(run))
    return run


def _size(folder: Path) -> int:
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())
