"""etcd 3.5 and its tools, unpacked from the packages of Debian 13; nothing is installed."""

from __future__ import annotations

from pathlib import Path
from typing import Literal

from .real.network.current_engine import unpacked


def program(name: Literal["etcd", "etcdctl", "etcdutl"]) -> Path:
    """One of its programs. The packages are downloaded into ``.cache/`` on first use."""
    return unpacked("etcd-trixie", "etcd-server", "etcd-client", suite="trixie") / "usr/bin" / name


def source() -> Path:
    """Its source tree, which has the definitions of the protocol."""
    return unpacked("etcd-source", "golang-etcd-server-dev", suite="trixie") / "usr/share/gocode/src/go.etcd.io/etcd"
