"""Restores a snapshot for a member of the executable ``etcd``, by the flags that ``etcdutl`` takes for this."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from argosy.host import store_only
from argosy.host.config import HostConfig
from argosy.host.membership import HostError, Membership
from argosy.host.restore import Restored, restore_member
from argosy.host.snapshot_source import ImportOptions, read_source

from . import member
from .table import FLAGS
from .urls import address_of
from .values import Flags

_PEER_URL = "initial-advertise-peer-urls"


def restore_for_etcd(
    file: Path, given: Mapping[str, str], options: ImportOptions, bump: int
) -> tuple[Restored, list[str]]:
    """The restored member, and the command that starts it; raises :class:`HostError`."""
    name = given["name"]
    listed = dict(entry.partition("=")[::2] for entry in Flags(FLAGS, given).words("initial-cluster"))
    url = given.get(_PEER_URL) or listed.get(name)
    if not url:
        raise HostError(f"--{_PEER_URL} is missing, and --initial-cluster has no member {name!r}")
    flags = Flags(FLAGS, {**given, _PEER_URL: url, "listen-peer-urls": url})
    config = HostConfig(name=name, transport=address_of(_PEER_URL, url))
    founders = member.founders_of(flags, config.transport)
    folder = Path(given["data-dir"]).absolute()

    def found(state: str) -> Membership:
        return store_only.found(config, folder, founders, f"{flags.text('initial-cluster-token')}\n{state}")

    is_shared = len(founders) > 1
    source = read_source(file, options, is_shared=is_shared)
    restored = restore_member(source, folder, found, bump)
    if is_shared:
        note = f"this is cluster {restored.cluster}; restore the same file on the other members, which must print that"
        restored = replace(restored, notes=[*restored.notes, note])
    own = ("name", "data-dir", "listen-peer-urls", _PEER_URL)
    return restored, ["etcd", *(f"--{flag}={flags.text(flag)}" for flag in own)]
