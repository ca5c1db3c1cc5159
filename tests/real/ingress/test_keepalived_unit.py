"""keepalived's unit where systemd confines it."""

from __future__ import annotations

import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from ...waiting import PATIENCE_S, wait_until
from .. import namespaces
from ..booted import ROOT, Booted, missing
from ..cluster import output_of
from .test_keepalived import needs_keepalived

_MISSING = missing() or namespaces.missing()
pytestmark = [needs_keepalived, pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]


@pytest.mark.usefixtures("own_network")
def test_systemd_lets_it_hold_the_address_and_run_the_command(tmp_path: Path) -> None:
    (shared := tmp_path / "shared").mkdir()
    booted = Booted(tmp_path, shared)
    argosy = (sys.executable, "-m", "argosy", f"--timeout={PATIENCE_S}")

    def ok(*words: str) -> str:
        return output_of(booted.run(*words, timeout=2 * PATIENCE_S))

    with ExitStack() as stack:
        stack.callback(booted.end)
        booted.start()
        ok("ip", "link", "add", "lan", "up", "type", "veth", "peer", "name", "switch")
        ok("ip", "link", "set", "switch", "up")
        ok("ip", "address", "add", "10.79.0.1/24", "dev", "lan")
        own = "--endpoint=10.79.0.1:7001", "--context=/var/lib/argosy/context.toml"
        settings = ("--bootstrap", "--name=m1", "--transport=10.79.0.1:7001", "--supervisor=systemd")
        ok("systemd-run", f"--working-directory={ROOT}", *argosy, "start", "--data-dir=/var/lib/argosy", *settings)
        wait_until("the host", lambda: "ready" in booted.run(*argosy, *own, "machine", "list").stdout)
        command = f"cat /proc/self/cgroup > {shared}/moved"
        assert "holding" in ok(
            *argosy, *own, "ingress", "enable", "--floating-address=10.79.0.9", "--floating-command", command
        )
        assert "10.79.0.9/32" in ok("ip", "address")
        assert "/argosy-floating-address.service" in (shared / "moved").read_text()
        ok(*argosy, *own, "ingress", "disable")
        assert "10.79.0.9" not in ok("ip", "address")
