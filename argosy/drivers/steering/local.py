"""The real :class:`argosy_core.rules.steering.ports.LocalAddresses`.

The provider delivers a floating address to one server, so every machine accepts it all the time, and a move needs
nothing from the new holder.  It is on the loopback interface, where neither DHCP nor a network manager removes it,
and where it does not become the source of outgoing connections.
"""

from __future__ import annotations

import os
import subprocess
import threading
from ipaddress import ip_address, ip_interface
from pathlib import Path

import msgspec
from msgspec import Struct

from argosy_core.rules.ingress.address import Address
from argosy_core.rules.ingress.proxy import Done
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.steering.ports import LocalAddresses, Obstacle, SteeringError
from argosy_core.rules.steering.records import Election, Provider
from argosy_core.rules.unitfile.secrets import UNITS_OWN, Secret
from kernel.util.atomic_file import write_atomically

from ..network.programs import run_program
from ..units.credentials import Credentials
from .providers import in_thread

#: The name of the command's directory among those with the secrets of units.
_COMMAND_FOLDER = "floating-command"
#: The exit statuses of timeout(1) for a command that it has ended.
_TIMED_OUT = (124, 137, -9)
_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class _Assigned(Struct):
    local: str = ""
    prefixlen: int = 0
    scope: str = ""
    temporary: bool = False
    deprecated: bool = False


class _Link(Struct):
    ifname: str
    addr_info: list[_Assigned] = []


def _ip(*words: str) -> str:
    try:
        return run_program(["ip", *words])
    except NetworkError as error:
        raise SteeringError(Obstacle.INVALID, str(error)) from None


def _links() -> list[_Link]:
    return msgspec.json.decode(_ip("-json", "address"), type=list[_Link])


class HostAddresses(LocalAddresses):
    """``base`` is the machine's directory, and HAProxy listens on ``listeners``."""

    def __init__(self, base: Path, listeners: tuple[Address, Address], public_address: str = "") -> None:
        self._added = base / "floating-addresses"  # those that Argosy has added, and may therefore remove
        self._output = base / "floating-command.log"
        self._credentials = Credentials(base)
        self._listeners = listeners
        self._public_address = public_address
        self._changing = threading.Lock()
        self._running = threading.Lock()

    def inspect(self, election: Election | None, done: Done) -> None:
        in_thread(lambda: self._inspect(election), done)

    def accept(self, addresses: tuple[str, ...], done: Done) -> None:
        in_thread(lambda: self._accept(addresses), done)

    def run_command(self, election: Election, machine: str, secret: bytes, done: Done) -> None:
        in_thread(lambda: self._run_alone(election, machine, secret), done)

    def drop_all(self) -> None:
        """Remove the addresses that Argosy has added.  It blocks."""
        self._accept(())

    def _inspect(self, election: Election | None) -> list[str]:
        own = [
            ip_interface((assigned.local, assigned.prefixlen))
            for link in _links()
            for assigned in link.addr_info
            if link.ifname != "lo" and not link.ifname.startswith(("docker", "br-", "argosy"))
            if assigned.scope == "global" and not (assigned.temporary or assigned.deprecated)
        ]
        floating = election.addresses if election is not None else ()
        if election is not None and election.local_addresses and os.geteuid() != 0:
            raise SteeringError(Obstacle.INVALID, "a floating address needs a host that runs as root")
        for listener in self._listeners if floating else ():
            if listener.host and not ip_address(listener.host).is_unspecified:
                remedy = f"let the host's ingress-http and ingress-https name only a port, such as :{listener.port}"
                raise SteeringError(Obstacle.INVALID, f"HAProxy listens only on {listener.host}; {remedy}")
        for address in floating if election is not None and election.provider is Provider.COMMAND else ():
            if any(ip_address(address) in interface.network and str(interface.ip) != address for interface in own):
                remedy = "every machine would answer for it there, so use --floating-provider vrrp"
                raise SteeringError(Obstacle.INVALID, f"{address} is in this machine's own subnet; {remedy}")
        found = [self._public_address, *(str(interface.ip) for interface in own)]
        return [address for address in found if address and address not in floating]

    def _accept(self, addresses: tuple[str, ...]) -> None:
        with self._changing:
            added = set(self._added.read_text().split()) if self._added.exists() else set()
            if not (added or addresses):
                return
            present = {assigned.local for link in _links() if link.ifname == "lo" for assigned in link.addr_info}
            missing = set(addresses) - present
            if not missing <= added:
                added |= missing
                self._remember(added)
            for address in missing:
                # A deprecated IPv6 address is accepted, but is not chosen as a source.
                lifetime = ("preferred_lft", "0") if ":" in address else ()
                _ip("address", "add", str(ip_interface(address)), "dev", "lo", *lifetime)
            if surplus := added - set(addresses):
                for address in surplus & present:
                    _ip("address", "delete", str(ip_interface(address)), "dev", "lo")
                self._remember(added - surplus)

    def _remember(self, added: set[str]) -> None:
        write_atomically(self._added, "\n".join(sorted(added)).encode(), mode=0o600)

    def _run_alone(self, election: Election, machine: str, secret: bytes) -> None:
        if not self._running.acquire(blocking=False):
            raise SteeringError(Obstacle.UNAVAILABLE, "--floating-command is still running")
        try:
            file = Secret(election.secret, target=election.secret, uid=UNITS_OWN, gid=UNITS_OWN, mode=0o400)
            self._credentials.write(_COMMAND_FOLDER, "", "", [(file, secret)] if election.secret else [])
            status = self._run(election, machine)
        finally:
            self._credentials.drop(_COMMAND_FOLDER)
            self._running.release()
        if status:
            slow = f"takes over {election.command_s} s (--floating-timeout)"
            outcome = slow if status in _TIMED_OUT else f"exits with status {status}"
            raise SteeringError(Obstacle.REFUSED, f"--floating-command {outcome}; its output is in {self._output}")

    def _run(self, election: Election, machine: str) -> int:
        """timeout(1) ends the command with its children, even if this host has ended by then."""
        variables = {
            "PATH": _PATH,
            "ARGOSY_FLOATING_ADDRESS": " ".join(election.addresses),
            "ARGOSY_MACHINE_NAME": machine,
            "CREDENTIALS_DIRECTORY": str(self._credentials.folder(_COMMAND_FOLDER)),
        }
        self._output.touch(0o600)
        with self._output.open("wb") as output:
            return subprocess.run(
                ["timeout", "--kill-after=1", str(election.command_s), "sh", "-c", election.command],
                env=variables,
                cwd="/",
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
                check=False,
            ).returncode
