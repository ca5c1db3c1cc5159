"""Pebble, the ACME server of Let's Encrypt for tests, with a resolver that leads every name to one address."""

from __future__ import annotations

import json
import os
import shutil
import signal
import socket
import subprocess
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import Path

import pytest
from cryptography import x509

from ..outside import pki
from ..waiting import PATIENCE_S, wait_until
from .network.current_engine import unpacked

#: Debian 12's version, which has no renewal information, and that of Debian unstable.
INSTALLED, CURRENT = "installed", "current"
#: Turns a command into one that runs on the server's machine.
Enter = Callable[..., list[str]]


def free_port() -> int:
    """A port that is free for TCP and UDP."""
    while True:
        with socket.create_server(("127.0.0.1", 0)) as stream, socket.socket(type=socket.SOCK_DGRAM) as datagram:
            try:
                datagram.bind(stream.getsockname())
            except OSError:
                continue
            return int(stream.getsockname()[1])


@dataclass(frozen=True)
class Pebble:
    """A running server."""

    directory: str
    authority: Path  # of its own certificate
    log: Path
    _enter: Enter
    _management: str
    _resolver: str
    dns: str  # the address of its resolver

    def dns_hook(self) -> Path:
        """A program for lego's provider ``exec``, which sets TXT records if ``TOKEN`` is ``right-token``."""
        hook = self.log.with_name("dns-hook")
        hook.write_text(
            '#!/bin/sh\n[ "$TOKEN" = right-token ] || exit 7\n[ "$1" = present ] && verb=set || verb=clear\n'
            f"""printf '{{"host":"%s","value":"%s"}}' "$2" "$3" | curl -sf --noproxy '*' -d @- {self._resolver}/$verb-txt\n"""
        )
        hook.chmod(0o755)
        return hook

    def curl(self, *words: str) -> str:
        """Raises ``OSError`` if the request fails."""
        command = self._enter("curl", "-sSf", "--noproxy", "*", "--cacert", str(self.authority), *words)
        done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
        if done.returncode:
            raise OSError(done.stderr)
        return done.stdout

    def root(self) -> str:
        """The authority of the certificates that it issues."""
        return self.curl(f"{self._management}/roots/0")

    def point(self, host: str, address: str) -> None:
        """Let a name resolve to another address."""
        self.curl("-d", json.dumps({"host": host}), f"{self._resolver}/clear-a")
        self.curl("-d", json.dumps({"host": host, "addresses": [address]}), f"{self._resolver}/add-a")

    def count(self, text: str) -> int:
        """The lines of its log that have a text."""
        return self.log.read_text().count(text)


@contextmanager
def pebble(
    folder: Path,
    version: str,
    target: tuple[str, int],
    address: str = "127.0.0.1",
    enter: Enter = lambda *words: list(words),
    bindings: Mapping[str, str] | None = None,
) -> Iterator[Pebble]:
    """A server at ``address`` that sends its challenges to ``target``.

    On a machine of a site, its resolver also answers the other machines.  ``bindings``: the keys of the external
    accounts, one of which it then requires.
    """
    if not shutil.which("pebble") or not shutil.which("curl"):
        pytest.skip("missing Debian packages; as root: apt-get install pebble curl")
    program = str(unpacked("current-pebble", "pebble") / "usr/bin/pebble") if version == CURRENT else "pebble"
    folder.mkdir()
    root = pki.make("Authority of the ACME server")
    own = pki.make("pebble", x509.IPAddress(ip_address(address)), issuer=root)
    for name, content in (("root.pem", root.pem), ("own.pem", own.pem), ("own.key", own.key_pem)):
        (folder / name).write_bytes(content)
    listen, management = f"{address}:{free_port()}", f"{address}:{free_port()}"
    dns, dns_management = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
    settings = {
        "listenAddress": listen,
        "managementListenAddress": management,
        "certificate": str(folder / "own.pem"),
        "privateKey": str(folder / "own.key"),
        "httpPort": target[1],
        "tlsPort": target[1],
        "externalAccountBindingRequired": bool(bindings),
        "externalAccountMACKeys": bindings or {},
        "domainBlocklist": ["blocked.test"],
        "profiles": {"default": {"description": "90 days", "validityPeriod": 90 * 86400}},
    }
    (folder / "pebble.json").write_text(json.dumps({"pebble": settings}))
    resolver = (
        *("pebble-challtestsrv", "-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6=", f"-defaultIPv4={target[0]}"),
        f"-dns01={dns}" + ("" if ip_address(address).is_loopback else f",{address}:53"),
        f"-management={dns_management}",
    )
    # It rejects more nonces than it does by default, and validates every order anew, after up to a second.
    variables = ("PEBBLE_VA_SLEEPTIME=2", "PEBBLE_WFE_NONCEREJECT=20", "PEBBLE_AUTHZREUSE=0")
    acme = ("env", *variables, program, f"-config={folder / 'pebble.json'}", f"-dnsserver={dns}")
    server = Pebble(
        f"https://{listen}/dir",
        folder / "root.pem",
        folder / "pebble.log",
        enter,
        f"https://{management}",
        f"http://{dns_management}",
        dns,
    )
    with ExitStack() as stack:
        log = stack.enter_context(server.log.open("wb"))
        for command in (resolver, acme):
            process = stack.enter_context(subprocess.Popen(enter(*command), stdout=log, stderr=log, process_group=0))
            stack.callback(os.killpg, process.pid, signal.SIGKILL)
        wait_until("the resolver", lambda: server.point("ready.test", target[0]) is None)
        wait_until("Pebble", lambda: server.curl(server.directory) and server.root())
        yield server
