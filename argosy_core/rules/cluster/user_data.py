"""Generates the host configuration and the cloud-init user-data with which a new machine joins by itself."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field

from kernel.util.documents import Value, dump_toml, dump_yaml
from kernel.util.host_port import join_host_port

#: The configuration file of the Debian package.
SETTINGS = "/etc/argosy/host.toml"
#: The WireGuard interface of a machine that reaches the cluster through a tunnel.
TUNNEL = "argosy"
#: Where the first boot saves a downloaded package.
_DOWNLOADED = "/run/argosy.deb"
#: A program and its arguments.
Command = tuple[str, ...]
#: The Debian packages that the private network, service names and the ingress need.  A host runs without them.
NETWORK_PACKAGES = (
    "conntrack",
    "haproxy",
    "iproute2",
    "iptables",
    "keepalived",
    "kmod",
    "nftables",
    "wireguard-go",
    "wireguard-tools",
)
#: The same, and what backups and copies of host paths need.
RECOMMENDED_PACKAGES = (*NETWORK_PACKAGES, "restic", "rsync")


@dataclass(frozen=True, slots=True)
class Invitation:
    """Admits one machine; without members, that machine creates a cluster."""

    members: tuple[str, ...]  # transport addresses of voters
    token: str
    role: str  # voter or agent
    metadata: dict[str, str] = field(default_factory=dict)
    address: str = ""  # or interface, at which other hosts reach it; by default the one that leads to the members
    wireguard: str = ""  # its configuration for wg-quick(8)
    public_address: str = ""  # that 1:1 NAT translates to ``address``

    def files(self) -> dict[str, str]:
        """The files of the new machine by path.  Only root may read them."""
        tunnel = {f"/etc/wireguard/{TUNNEL}.conf": self.wireguard} if self.wireguard else {}
        return {SETTINGS: self.settings(), **tunnel}

    def prerequisites(self) -> list[Command]:
        """Commands that install what the services need."""
        install = "apt-get update -q; apt-get install -y -q --no-install-recommends wireguard-tools"
        return [("sh", "-c", f"command -v wg-quick || ({install})")] if self.wireguard else []

    def services(self) -> list[str]:
        """The services to start there, in order."""
        return [f"wg-quick@{TUNNEL}", "argosy"] if self.wireguard else ["argosy"]

    def settings(self) -> str:
        """The file ``host.toml`` of the new machine."""
        settings: dict[str, Value] = {"data-dir": "/var/lib/argosy", "role": self.role}
        settings |= {"join": self.members, "token": self.token} if self.members else {"bootstrap": True}
        if host := TUNNEL if self.wireguard else self.address:
            settings["transport"] = transport_address(host)
        if self.public_address:
            settings["public-address"] = self.public_address
        if self.metadata:
            settings["metadata"] = self.metadata
        return dump_toml(settings)


def transport_address(host: str) -> str:
    """A name, an address or an interface with the default port."""
    return join_host_port(host, 7001)


def install_command(*packages: str) -> Command:
    """The command that installs packages, given by name or path, and keeps existing configuration files.

    What they recommend is left out: for wireguard-tools, that is a kernel.
    """
    options = ("-y", "-q", "--no-install-recommends", "-o", "Dpkg::Options::=--force-confold")
    return ("apt-get", "install", *options, *packages)


def network_installation() -> Command:
    """The command that adds missing :data:`RECOMMENDED_PACKAGES`; it upgrades none, which would restart its service."""
    return install_command("--no-upgrade", *RECOMMENDED_PACKAGES)


def installation(package: str) -> list[Command]:
    """The commands that install Argosy at the first boot.

    ``package``: its path on the machine, ``https://...``, or ``http://...#sha256=DIGEST``; empty if the image has
    Argosy.  Raises ValueError for any other.
    """
    if not package:
        return []
    if package.startswith("/"):
        return [("apt-get", "update", "-q"), install_command(package), network_installation()]
    url, _, digest = package.partition("#sha256=")
    if digest and not re.fullmatch("[0-9a-f]{64}", digest):
        raise ValueError(f"{digest!r} is not a SHA-256 digest: 64 digits and letters from a to f")
    if not url.startswith("https://") and not (url.startswith("http://") and digest):
        raise ValueError(f"{package!r} is neither /PATH, nor https://..., nor http://...#sha256=DIGEST")
    checked = (f"SHA256:{digest}",) if digest else ()
    return [("/usr/lib/apt/apt-helper", "download-file", url, _DOWNLOADED, *checked), *installation(_DOWNLOADED)]


def user_data(invitation: Invitation, install: list[Command], ssh_keys: Sequence[str] = ()) -> str:
    """User-data that joins a machine at its first boot, after the commands ``install``.

    Running it again changes nothing.
    """
    document: dict[str, Value] = {"ssh_authorized_keys": ssh_keys} if ssh_keys else {}
    document["write_files"] = [
        {"path": path, "permissions": "0600", "content": _stripped(text)} for path, text in invitation.files().items()
    ]
    start = [("systemctl", "enable", "--now", service) for service in invitation.services()]
    document["runcmd"] = [*install, *invitation.prerequisites(), *start]
    return "#cloud-config\n" + dump_yaml(document)


def _stripped(text: str) -> str:
    """The text with Unix line ends, and without white space around its lines."""
    return "".join(f"{line.strip()}\n" for line in re.split(r"\r\n?|\n", text.strip()))
