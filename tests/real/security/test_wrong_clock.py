"""Neither a clock that was ahead nor an old context file locks the only administrator out of a single server."""

from __future__ import annotations

import re
import shlex
import time
from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from transport import ca
from transport.context import Context
from transport.identity import IdentityFolder
from transport.local import MACHINE_SOCKET, SOCKET_NAME

from ...waiting import wait_until
from ..cluster import output_of, run_argosy
from ..hosts import Hosts
from ..network.current_engine import unpacked


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hosts]:
    """A host whose wall clock is shifted by what the file ``clock`` says."""
    folder = tmp_path_factory.mktemp("clock")
    (folder / "clock").write_text("+0")
    (library,) = unpacked("faketime", "libfaketime", suite="bookworm").rglob("libfaketimeMT.so.1")
    shift = f"FAKETIME_TIMESTAMP_FILE={folder}/clock", "FAKETIME_CACHE_DURATION=1", "FAKETIME_DONT_FAKE_MONOTONIC=1"
    with Hosts.at_free_ports(folder, 1, "env", f"LD_PRELOAD={library}", *shift) as hosts:
        hosts.found()
        yield hosts


def aged(server: Hosts, original: Path, days: int) -> Path:
    """Return a copy of a context file whose certificate was signed so many days ago."""
    context = Context.load(original)
    authority = IdentityFolder(server.folder / "h1/identity")
    request, _ = ca.make_request(context.identity.key)
    name = ca.common_name(context.identity.certificate)
    signed = ca.sign(authority.certificates, authority.keys, request, name, "client", ca.utc_now() - timedelta(days))
    copy = replace(context, path=server.folder / f"{days}.toml", identity=replace(context.identity, certificate=signed))
    copy.save()
    return copy.path


def test_an_expired_context_says_so_and_its_remedy_works(server: Hosts) -> None:
    expired = f"--context={aged(server, server.folder / 'h1/context.toml', 380)}"
    for command in ("doctor", "app logs shop", "events", "kv get /a", "machine list"):
        done = run_argosy(server.folder, expired, *command.split())
        output = done.stdout + done.stderr
        assert done.returncode == 3 and "380.toml expired on" in output and "restart" not in output, output
    remedy = re.search("run 'argosy (.*)'", output)[1].replace(str(MACHINE_SOCKET), f"{server.folder}/h1/{SOCKET_NAME}")
    output_of(run_argosy(server.folder, expired, *shlex.split(remedy), f"--out={server.folder}/new.toml"))
    done = run_argosy(server.folder, f"--context={server.folder}/new.toml", "access", "list")
    assert (done.returncode, done.stderr) == (0, "")


def test_a_grant_warns_before_its_role_or_its_certificate_ends(server: Hosts) -> None:
    def warnings(context: Path) -> str:
        return run_argosy(server.folder, f"--context={context}", "machine", "list").stderr

    granted = server.folder / "ci.toml"
    server.ok("access", "grant", "ci", "--ttl=10d", f"--out={granted}")
    assert not warnings(granted)
    wait_until("the warning", lambda: "100.toml expires on" in warnings(aged(server, granted, 100)))
    wait_until("the warning", lambda: "copies of the file expire on" in warnings(aged(server, granted, 350)))


def test_certificates_are_replaced_once_the_clock_is_right(server: Hosts) -> None:
    identity = IdentityFolder(server.folder / "h1/identity")
    server.kill(1)
    (server.folder / "clock").write_text("+300d")
    server.start(1)
    wait_until("the renewal", lambda: ca.validity(identity.certificate).start.timestamp() > time.time())
    start = f"is not valid yet (it is valid from {ca.validity(identity.certificate).start:%Y-%m-%d}"
    wait_until("the explanation", lambda: start in server.argosy("machine", "list").stderr)
    (server.folder / "clock").write_text("+0")
    wait_until("the host", server.ready)
    server.ok("kv", "put", "/written", "yes")
