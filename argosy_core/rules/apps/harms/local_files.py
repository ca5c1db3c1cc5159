"""Notices files of a workstation that may be the data of a local run, and that would change a live mount."""

from __future__ import annotations

from collections.abc import Iterator
from shlex import quote

from ..local_mounts import DECLARATION, OPTION, keep_live
from .comparison import Comparison
from .harm import Harm

KIND = "local-files"


def find(compared: Comparison) -> Iterator[Harm]:
    """Yield a harm for each mount with such changes. A clone has only a copy of the data, so it gets them unasked."""
    for changes in compared.evidence.local_changes if not compared.is_clone else ():
        mount = changes.mount
        yield Harm(
            kind=KIND,
            subject=f"{mount}@{changes.fingerprint}",
            text=f"{mount}: your local files would {changes.effect} in the live application, and {changes.doubt}",
            remedy=(
                f"If they are local data, deploy with '{OPTION} {quote(mount)}', which is stored. If they should "
                f"always be shipped, as build output is, give the mount ':ro' or '{DECLARATION}'"
            ),
            question="Ship them this time? 'No' keeps the live files, from now on.",
            needs_key=True,
            on_no=keep_live(mount),
        )
