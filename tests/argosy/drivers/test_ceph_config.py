"""The settings that depend on the version of Ceph."""

from __future__ import annotations

import uuid
from pathlib import Path

import pytest

from argosy.drivers.ceph.servers import files
from argosy_core.rules.storage.cluster import Member, StorageCluster
from argosy_core.rules.storage.server_port import Setup

MEMBER = Member("m1", "m1", "127.0.0.1", 0, 1 << 31, "", True)
SETUP = Setup(StorageCluster(str(uuid.uuid4()), members=(MEMBER,)), MEMBER, "seed")


def test_small_allocations_follow_the_installed_version(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The host keeps running while the packages are upgraded, and one of them is broken."""
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(files, "RUN_DIRECTORY", tmp_path / "run")
    own = files.MemberFiles(tmp_path, SETUP.cluster.fsid, MEMBER)

    def has_setting(script: str) -> bool:
        package = tmp_path / "new"
        package.write_text(f"#!/bin/sh\n{script}\n")
        package.chmod(0o755)
        package.replace(tmp_path / "ceph-mon")
        own.configure(SETUP)
        return "bluefs_shared_alloc_size = 4096" in own.config.read_text()

    assert not has_setting("echo ceph version 16.2.15")
    assert has_setting("echo ceph version 18.2.7")
    assert not has_setting("exit 1")
