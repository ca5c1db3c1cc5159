"""What becomes of each of Docker's own settings: it works as under Compose, does not matter, or is named.  Pure.

The keys are those of ``daemon.json``.  ``docs/reference/docker.md`` has the same table.

A log driver that needs a server at the start is not used, because that server may have been on the lost machine in a
failover. Nor is ``gelf``: Docker keeps no copy of a line that it could not send, so ``app logs`` would lack lines.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from ipaddress import ip_address
from typing import NamedTuple
from urllib.parse import urlsplit

from ..unitfile.container.section import LOG_DRIVER_DEFAULT, LOG_OPTIONS_DEFAULT

#: The content of ``daemon.json``.  ``log-opts`` is None if the file cannot be read.
Settings = Mapping[str, object]

#: The engine applies these to Argosy's containers and pulls as to any others, or Argosy follows them itself.
HONOURED = """
    allow-direct-routing authorization-plugins bridge-accept-fwmark cdi-spec-dirs cgroup-parent containerd
    containerd-namespace containerd-plugins-namespace cpu-rt-period cpu-rt-runtime data-root default-cgroupns-mode
    default-ipc-mode default-runtime default-shm-size default-ulimits dns exec-opts exec-root experimental features
    host-gateway-ip host-gateway-ips init init-path insecure-registries ip-forward-no-drop ip6tables live-restore
    log-opts max-concurrent-downloads max-download-attempts no-new-privileges nri-opts proxies registry-mirrors runtimes
    seccomp-profile shutdown-timeout storage-driver storage-opts userland-proxy userland-proxy-path
""".split()
#: These concern only the default bridge, the daemon itself, its other clients, builds or Swarm.
IRRELEVANT = """
    bip bip6 bridge builder debug default-gateway default-gateway-v6 fixed-cidr fixed-cidr-v6 group hosts icc ip ip-masq
    ipv6 labels log-format log-level max-concurrent-uploads metrics-addr min-api-version mtu node-generic-resources
    raw-logs swarm-default-advertise-addr tls tlscacert tlscert tlskey tlsverify
""".split()
#: The drivers whose log the engine reads itself.  For the others, it keeps a copy unless that is switched off.
_READABLE = ("local", "journald")
#: The options that only drivers with files of their own accept.
_OF_FILES = ("max-size", "max-file", "compress")
_UNPACKING_FACTOR = 2
_PID_FILES = ("", "/run/docker.pid", "/var/run/docker.pid")
#: The options of a new bridge network that the private network sets itself.
_OWN_OPTIONS = ("driver.mtu", "enable_ipv6", "bridge.enable_ip_masquerade")


class Named(NamedTuple):
    """A setting that a plan and ``doctor`` name if it ``applies``.  A plan warns if it ``is_serious``."""

    applies: Callable[[Settings], object]
    effect: str
    remedy: str
    is_serious: bool = False


def log_driver(settings: Settings) -> str:
    """Return the driver for a container that names none: the engine's, unless that could prevent a start or a read."""
    driver = str(settings.get("log-driver") or LOG_DRIVER_DEFAULT)
    options = settings.get("log-opts", {})
    if driver in _READABLE:
        return driver
    if not isinstance(options, dict) or _is_true(options.get("cache-disabled")):
        return LOG_DRIVER_DEFAULT
    address = str(options.get("syslog-address", ""))
    needs_no_server = {  # gelf is missing, because the engine's copy lacks each line that its server has refused.
        "syslog": not address or _is_datagram(address),
        "fluentd": _is_true(options.get("fluentd-async")) or _is_true(options.get("fluentd-async-connect")),
    }
    return driver if needs_no_server.get(driver) else LOG_DRIVER_DEFAULT


def log_config(settings: Settings, own_options: Mapping[str, str]) -> dict[str, object]:
    """Return the ``LogConfig`` of such a container.  The engine adds its ``log-opts`` if the driver is its own."""
    driver = log_driver(settings)
    if driver == LOG_DRIVER_DEFAULT:
        return {"Type": driver, "Config": {**LOG_OPTIONS_DEFAULT, **own_options}}
    options = {name: value for name, value in own_options.items() if driver == "local" or name not in _OF_FILES}
    return {"Type": driver, "Config": options}


def unpacked_size(settings: Settings, stated: int) -> int:
    """Estimate the bytes of an image's files.  The containerd image store states only those of its packed layers."""
    features = settings.get("features")
    is_packed = isinstance(features, dict) and features.get("containerd-snapshotter")
    return _UNPACKING_FACTOR * stated if is_packed else stated


def _is_true(value: object) -> bool:
    return str(value).lower() in ("true", "t", "1")


def _is_datagram(address: str) -> bool:
    """A host name does not count, because a start fails while it cannot be resolved."""
    try:
        parts = urlsplit(address)
        ip_address(parts.hostname or "")
    except ValueError:
        return False
    return parts.scheme == "udp"


def _overrides_bridges(settings: Settings) -> bool:
    by_driver = settings.get("default-network-opts")
    options = by_driver.get("bridge") if isinstance(by_driver, dict) else None
    return isinstance(options, dict) and any(f"com.docker.network.{name}" in options for name in _OWN_OPTIONS)


NAMED = {
    "log-driver": Named(
        lambda settings: (settings.get("log-driver") or LOG_DRIVER_DEFAULT) != log_driver(settings),
        "containers do not use it, because it could prevent their start or keep lines from 'argosy app logs'",
        "Use journald, local, syslog over UDP to an IP address, or fluentd-async, and keep Docker's log cache",
        is_serious=True,
    ),
    "userns-remap": Named(
        lambda settings: settings.get("userns-remap"),
        "the owners that Argosy sets are not shifted, so containers cannot write to mounted files or empty folders",
        "Use named volumes for what services write",
        is_serious=True,
    ),
    "selinux-enabled": Named(
        lambda settings: settings.get("selinux-enabled"),
        "the files that Argosy mounts into containers are not relabeled, so SELinux may deny access to them",
        "Look for denials in the audit log, and set 'security_opt: [label=disable]' for those services",
        is_serious=True,
    ),
    "firewall-backend": Named(
        lambda settings: settings.get("firewall-backend") == "nftables",
        "containers cannot be reached from other machines",
        "Remove it before you add a machine",
    ),
    "iptables": Named(
        lambda settings: settings.get("iptables") is False,
        "the private network has firewall rules all the same, and masquerades its containers",
        "Keep your own rules in a table of your own",
    ),
    "ip-forward": Named(
        lambda settings: settings.get("ip-forward") is False,
        "the private network switches forwarding on all the same",
        "Let your firewall drop the forwarded packets that you do not want",
    ),
    "default-address-pools": Named(
        lambda settings: settings.get("default-address-pools"),
        "containers get addresses of the private network instead",
        "If those are in use elsewhere, choose others with 'argosy network enable'",
    ),
    "default-network-opts": Named(
        _overrides_bridges,
        "the private network chooses its own MTU, always masquerades, and has no IPv6",
        "If large packets are lost, run 'argosy network check'",
    ),
    "dns-search": Named(
        lambda settings: settings.get("dns-search"),
        "containers get the machine's search domains instead",
        "Set dns_search for the services that need others",
    ),
    "dns-opts": Named(
        lambda settings: settings.get("dns-opts"),
        "containers get the machine's resolver options instead",
        "Set dns_opt for the services that need others",
    ),
    "default-stop-timeout": Named(
        lambda settings: settings.get("default-stop-timeout"),
        "containers get 10 seconds to stop instead",
        "Set stop_grace_period for the services that need more",
    ),
    "pidfile": Named(
        lambda settings: settings.get("pidfile", "") not in _PID_FILES,
        "Argosy may not notice a restart of Docker, and then keeps to its earlier settings",
        "Restart Argosy's host after you have changed them",
    ),
}


def named(settings: Settings) -> tuple[str, ...]:
    """Return the settings of an engine that must be named.  Only the log driver has its value, as in ``KEY=VALUE``."""
    keys = (key for key, row in NAMED.items() if row.applies(settings))
    return tuple(f"{key}={settings[key]}" if key == "log-driver" else key for key in keys)
