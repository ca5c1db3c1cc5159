"""A host's configuration.  Flags override variables, which override the file; all problems are reported at once."""

from __future__ import annotations

import os
import re
import shlex
import socket
from collections.abc import Callable
from dataclasses import dataclass, field, fields
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from argosy.drivers.processes.supervisor import AUTO, SUPERVISORS
from argosy_core.rules import unit_identity
from argosy_core.rules.cluster import server_names
from argosy_core.rules.ingress.address import Address
from argosy_core.rules.unitfile.syntax import nearest
from kernel.util.documents import load_toml
from kernel.util.host_port import join_host_port, split_host_port
from kernel.util.text_file import read_text

from .agent_name import saved_name

ROLES = ("voter", "agent")
SEAL_KEYS = ("auto", "no")
#: The default data directory of a machine that joins with a token.
JOINED_DATA_DIR = "/var/lib/argosy"
#: The largest configuration file.
FILE_BYTES_MAX = 256 * 1024


class ConfigError(Exception):
    """A configuration that cannot be used; one line per problem."""

    def __init__(self, problems: list[str]) -> None:
        super().__init__("\n".join(problems))
        self.problems = problems


def _option(help_: str, default: str | bool | None = "") -> Any:
    """A setting with its help text."""
    return field(default=default, metadata={"help": help_})


@dataclass(slots=True)
class HostConfig:
    """The settings of a host: each is a key of the file, a variable, and a flag of ``argosy start``."""

    name: str = _option("This host's name in the cluster; default: the host name, or the name an agent joined with.")
    data_dir: str = _option("Where this host keeps its state.")
    transport: str = _option("HOST:PORT or INTERFACE:PORT for cluster traffic between hosts.", "127.0.0.1:7001")
    client: list[str] = field(
        default_factory=lambda: ["127.0.0.1:4001"],
        metadata={"help": "HOST:PORT or INTERFACE:PORT for HTTP; repeatable."},
    )
    grpc: str = _option("HOST:PORT for gRPC.")
    client_tls: list[str] = field(
        default_factory=list, metadata={"help": "HOST:PORT or INTERFACE:PORT for HTTP and gRPC with TLS; repeatable."}
    )
    tls_certificate: str = _option("The server certificate for --client-tls; default: one signed by the cluster's CA.")
    tls_key: str = _option("The private key for --tls-certificate.")
    tls_name: list[str] = field(
        default_factory=list,
        metadata={"help": "A host name or IP address that clients use to reach --client-tls; repeatable."},
    )
    tls_client_ca: str = _option(
        "The CA bundle that verifies client certificates; a certificate's common name is its etcd user."
    )
    tls_client_required: bool = _option(
        "With --tls-client-ca, whether clients must present a certificate; default: true.", True
    )
    tls_crl: str = _option("A certificate revocation list (CRL) for client certificates.")
    bootstrap: bool = _option("Create a new cluster with this host.", False)
    join: list[str] = field(
        default_factory=list,
        metadata={
            "help": (
                "HOST:PORT[,HOST:PORT...] of the cluster to join, or the voters' new addresses if they have changed."
            )
        },
    )
    token: str = _option("The join token from 'argosy cluster token'.")
    metadata: dict[str, str] = field(
        default_factory=dict, metadata={"help": "KEY=VALUE, a machine label for placement constraints; repeatable."}
    )
    role: str = _option("voter (default) or agent, which keeps no copy of the store.", "voter")
    advertise: str = _option("The address to advertise for this machine's units.")
    insecure: bool = _option("Allow HTTP and gRPC without TLS on addresses that other machines can reach.", False)
    ingress_http: str = _option("[ADDRESS]:PORT on which the ingress serves HTTP; default: :80.", ":80")
    ingress_https: str = _option("[ADDRESS]:PORT on which the ingress serves HTTPS; default: :443.", ":443")
    engine: str = _option("The address of the Docker Engine, for containers.", "unix:///var/run/docker.sock")
    dns: str = _option(
        "A loopback ADDRESS:PORT on which to serve DNS for services, in addition to the container bridge."
    )
    dns_forward: list[str] = field(
        default_factory=list,
        metadata={"help": "IP[:PORT] of an upstream DNS server, or none; default: the machine's; repeatable."},
    )
    store: str = _option(
        "etcd://HOST:PORT[,HOST:PORT...][/PREFIX] of an external etcd to use as the store; default: the built-in store."
    )
    store_ca: str = _option("The CA certificate of the external etcd.")
    store_certificate: str = _option("The client certificate for the external etcd, if it requires one.")
    store_key: str = _option("The private key for --store-certificate.")
    store_user: str = _option("The user name for the external etcd.")
    store_password: str = _option("A file with the password of --store-user.")
    supervisor: str = _option(
        "The process supervisor for units: systemd, built-in, or auto (default), which prefers systemd.", AUTO
    )
    slot_devices: list[str] = field(
        default_factory=list,
        metadata={"help": "The two block devices for A/B system images; by default, directories are used."},
    )
    efi: str = _option(
        "Where the EFI system partition is mounted, on a machine that boots an image of 'argosy os build'."
    )
    reboot_command: str = _option(
        "A command that reboots this machine, like 'systemctl reboot'; default: only the host process restarts."
    )
    locksmith_clients: bool = _option("Let locksmith's clients take and release the reboot lock.", False)
    seal_keys: str = _option(
        "auto (default) or no: whether systemd-creds encrypts the keys that protect secrets.", "auto"
    )
    open_keys: bool | None = _option(
        "Whether anonymous clients may use all keys of the store, or none; default: those that no unit names.", None
    )
    private_network: bool = _option(
        "Whether this host may set up the private network on its machine, which requires root; default: true.", True
    )
    resync: bool = _option("Replace this host's damaged store with a copy from the other hosts.", False)
    public_address: str = _option("Behind 1:1 NAT, the IP address at which other hosts reach --transport.")

    @property
    def public_transport(self) -> str:
        """The address that other hosts and clients connect to."""
        if not self.public_address:
            return self.transport
        return join_host_port(self.public_address, split_host_port(self.transport)[1])

    @property
    def member(self) -> tuple[str, str, str]:
        """This host's entry in the member list: its name, its transport address, and the URL for clients."""
        return self.name, self.public_transport, f"http://{self.client[0]}" if self.client else ""

    @property
    def listeners(self) -> str:
        """The addresses for HTTP, for people."""
        return ", ".join((*self.client, *(f"https://{address}" for address in self.client_tls)))

    @property
    def dns_address(self) -> tuple[str, int] | None:
        """The address of ``--dns``."""
        return _dns_server(self.dns) if self.dns else None

    @property
    def dns_forwarders(self) -> tuple[tuple[str, int], ...] | None:
        """The servers of ``--dns-forward``; None for the default.  Raises ``ValueError``."""
        return tuple(_dns_server(text) for text in self.dns_forward if text != "none") if self.dns_forward else None

    @property
    def store_endpoints(self) -> tuple[str, ...]:
        """The addresses of etcd's members; empty if the hosts keep the log."""
        addresses = self.store.removeprefix("etcd://").partition("/")[0]
        return tuple(addresses.split(",")) if addresses else ()

    @property
    def store_prefix(self) -> str:
        """The key prefix of all clusters in that etcd."""
        return "/" + (self.store.removeprefix("etcd://").partition("/")[2].strip("/") or "argosy")


_KINDS = {"str": str, "bool": bool, "bool | None": bool, "list[str]": list, "dict[str, str]": dict}
#: The keys of the file, with their types.
KEYS: dict[str, type] = {setting.name.replace("_", "-"): _KINDS[str(setting.type)] for setting in fields(HostConfig)}


def split_address(text: str, what: str, problems: list[str]) -> tuple[str, int]:
    """``HOST:PORT``; the host may be an interface's name."""
    try:
        host, port = split_host_port(text)
    except ValueError:
        host = ""
        port = 0
    if text.startswith("https://") and what in ("--client", "--grpc"):
        problems.append(f"{what}: {text!r} is not HOST:PORT; --client-tls HOST:PORT serves HTTP and gRPC with TLS")
        return "", 0
    if not host or not port or "://" in host:
        problems.append(f"{what}: {text!r} is not HOST:PORT or INTERFACE:PORT")
        return "", 0
    return host, port


def _dns_server(text: str) -> tuple[str, int]:
    try:
        return str(ip_address(text)), 53
    except ValueError:
        host, port = split_host_port(text)
    if not port:
        raise ValueError("no port")
    return str(ip_address(host)), port


def read_file(path: str, warn: Callable[[str], None] | None = None) -> tuple[dict[str, Any], list[str]]:
    """(values, problems) of a TOML file; ``warn`` gets what is valid, but probably not meant."""
    problems: list[str] = []
    try:
        text = read_text(path, FILE_BYTES_MAX)
        values = load_toml(text)
    except (ValueError, RecursionError) as error:  # not readable, not text, or not TOML
        raise ConfigError([f"{path}: {error}"]) from None
    lines = _lines_of_keys(text)
    for key in _settings_below_metadata(text, values):
        if warn is not None:
            warn(
                f"{path}:{lines.get(key, 0)}: {key} is below [metadata], so it is a label and not the setting; "
                f'move it above that line, or write labels as metadata.{key} = "..." without [metadata]'
            )
    for key, value in list(values.items()):
        where = f"{path}:{lines.get(key, 0)}"
        wanted: Any = KEYS.get(key)
        if wanted is None:
            problems.append(f"{where}: unknown key {key!r}{nearest(key, list(KEYS))}")
            del values[key]
        elif wanted is list and isinstance(value, str):
            values[key] = [value]
        elif not isinstance(value, wanted) or (wanted is list and not all(isinstance(v, str) for v in value)):
            problems.append(f"{where}: {key} must be a {_type_name(wanted)}, not {value!r}")
            del values[key]
    return values, problems


def _settings_below_metadata(text: str, values: dict[str, Any]) -> list[str]:
    """The labels that look like settings.  In TOML, every line after a table's header belongs to that table."""
    labels = values.get("metadata")
    if not isinstance(labels, dict) or not re.search(r"^[ \t]*\[[ \t]*metadata[ \t]*\]", text, re.MULTILINE):
        return []
    keys = [key for key in labels if key in KEYS and key not in values]
    return [key for key in keys if key != "role" or labels[key] in ROLES]  # role = "web" is a usual label


def _lines_of_keys(text: str) -> dict[str, int]:
    """The line in which each key or table is first named."""
    lines: dict[str, int] = {}
    for number, line in enumerate(text.split("\n"), 1):
        if match := re.match(r"\s*\[?([\w-]+)", line):
            lines.setdefault(match[1], number)
    return lines


def _type_name(kind: type) -> str:
    return {str: "string", list: "list of strings", dict: "table", bool: "boolean (true or false)"}[kind]


def _from_environment(problems: list[str]) -> dict[str, Any]:
    out: dict[str, Any] = {}
    for key, kind in KEYS.items():
        text = os.environ.get("ARGOSY_" + key.upper().replace("-", "_"))
        if text is None or (key == "token" and unit_identity.holder(text)):
            continue  # a host that runs in a unit: the variable has the unit's own token
        if kind is bool:
            if text.lower() not in ("1", "true", "yes", "0", "false", "no"):
                problems.append(f"ARGOSY_{key.upper()}: {text!r} is not true or false")
            out[key] = text.lower() in ("1", "true", "yes")
        elif kind is list:
            out[key] = [part for part in text.split(",") if part]
        elif kind is dict:
            out[key] = parse_metadata(text.split(","), problems)
        else:
            out[key] = text
    return out


def parse_metadata(words: list[str] | tuple[str, ...], problems: list[str]) -> dict[str, str]:
    """Parse ``KEY=VALUE`` arguments; invalid ones are added to ``problems``."""
    out = {}
    for word in words:
        key, equals, value = word.partition("=")
        if not equals or not re.fullmatch(r"[A-Za-z0-9_.-]{1,64}", key) or not value:
            problems.append(f"--metadata: {word!r} is not KEY=VALUE")
        else:
            out[key] = value
    return out


def load(path: str | None, flags: dict[str, Any], warn: Callable[[str], None] | None = None) -> HostConfig:
    """The effective configuration; raises :class:`ConfigError` with every problem.  ``warn`` gets warnings."""
    values: dict[str, Any] = {}
    problems: list[str] = []
    if path:
        values, problems = read_file(path, warn)
    values.update(_from_environment(problems))
    values.update({k: v for k, v in flags.items() if v not in (None, (), [], "", {})})
    config = HostConfig()
    for key, value in values.items():
        setattr(config, key.replace("-", "_"), list(value) if isinstance(value, tuple) else value)
    if config.join:  # the command that 'argosy cluster add' prints has only --join and --token
        config.data_dir = config.data_dir or JOINED_DATA_DIR
        if "transport" not in values:
            config.transport = join_host_port(_address_towards(config.join[0]), 7001)
    config.name = config.name or saved_name(Path(config.data_dir)) or host_name()
    _check(config, problems)
    if problems:
        raise ConfigError(problems)
    return config


def host_name() -> str:
    """Return this machine's host name without its domain."""
    return socket.gethostname().partition(".")[0]


def _check_store(config: HostConfig, problems: list[str]) -> None:
    """Check the settings of an external store; whoever can write to it controls every machine."""
    if not config.store:
        problems += [
            f"--{key.replace('_', '-')}: only with --store"
            for key in ("store_ca", "store_certificate", "store_key", "store_user", "store_password")
            if getattr(config, key)
        ]
        return
    if not config.store.startswith("etcd://") or not config.store_endpoints:
        problems.append(f"--store: {config.store!r} is not etcd://HOST:PORT[,HOST:PORT...][/PREFIX]")
        return
    for address in config.store_endpoints:
        split_address(address, "--store", problems)
    if bool(config.store_user) != bool(config.store_password):
        problems.append("--store-user and --store-password must be given together")
    if bool(config.store_certificate) != bool(config.store_key):
        problems.append("--store-certificate and --store-key must be given together")
    if not config.insecure and not (config.store_ca and config.store_user):
        problems.append(
            "--store: whoever writes to it controls every machine: name etcd's authority (--store-ca) and a user "
            "(--store-user, --store-password), or pass --insecure"
        )


def _check_tls(config: HostConfig, problems: list[str]) -> None:
    for address in config.client_tls:
        split_address(address, "--client-tls", problems)
        if address in (*config.client, config.grpc):
            problems.append(f"--client-tls {address}: --client or --grpc has this address already, without TLS")
    if not config.client_tls:
        keys = ("tls_certificate", "tls_key", "tls_name", "tls_client_ca", "tls_crl")
        problems += [f"--{key.replace('_', '-')}: only with --client-tls ADDR" for key in keys if getattr(config, key)]
        return
    if bool(config.tls_certificate) != bool(config.tls_key):
        problems.append("--tls-certificate and --tls-key must be given together")
    if config.tls_crl and not config.tls_client_ca:
        problems.append("--tls-crl: only with --tls-client-ca")
    problems += [f"--tls-name: {problem}" for problem in server_names.problems(config.tls_name)]


def _check_ingress(config: HostConfig, problems: list[str]) -> None:
    for flag, text in (("--ingress-http", config.ingress_http), ("--ingress-https", config.ingress_https)):
        try:
            Address.parse(text)
        except ValueError as error:
            problems.append(f"{flag}: {error}")
    if config.ingress_http == config.ingress_https:
        problems.append("--ingress-http and --ingress-https must differ")


def _check_public_address(config: HostConfig, problems: list[str]) -> None:
    if not config.public_address:
        return
    try:
        address = ip_address(config.public_address)
    except ValueError:
        problems.append(f"--public-address: {config.public_address!r} is not an IP address without a port")
        return
    config.public_address = str(address)
    if address.is_loopback or address.is_unspecified or address.is_multicast or address.is_link_local:
        problems.append(f"--public-address: other machines cannot connect to {address}")
    if config.transport == HostConfig().transport:
        problems.append("--public-address: also set --transport to the private address that it is translated to")


def _check_dns(config: HostConfig, problems: list[str]) -> None:
    for text in config.dns_forward:
        try:
            if config.dns_forward != ["none"]:
                _dns_server(text)
        except ValueError:
            problems.append(f"--dns-forward: {text!r} is not an IP address with an optional port, or 'none' alone")
    try:
        is_local = not config.dns or ip_address(_dns_server(config.dns)[0]).is_loopback
    except ValueError:
        is_local = False
    if not is_local:
        problems.append(f"--dns: {config.dns!r} is not a loopback address and port, like 127.0.0.1:5301")


def _address_towards(member: str) -> str:
    """This machine's address as a member of the cluster sees it; nothing is sent."""
    try:
        family, kind, _, _, address = socket.getaddrinfo(*split_host_port(member), type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind) as probe:
            probe.connect(address)
            return str(probe.getsockname()[0])
    except OSError, ValueError:
        return "127.0.0.1"


def name_problems(name: str) -> list[str]:
    """Why a machine cannot have this name; empty if it can."""
    is_valid = re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9.-]{0,62}", name)
    return [] if is_valid else [f"--name: {name!r}: letters, digits, '.' and '-', at most 63"]


def _check(config: HostConfig, problems: list[str]) -> None:
    problems += name_problems(config.name)
    if not config.data_dir:
        problems.append("--data-dir: a host needs a directory of its own")
    if config.role not in ROLES:
        problems.append(f"--role: {config.role!r} is not one of {', '.join(ROLES)}{nearest(config.role, ROLES)}")
    if config.seal_keys not in SEAL_KEYS:
        problems.append(f"--seal-keys: {config.seal_keys!r} is not one of {', '.join(SEAL_KEYS)}")
    if config.supervisor not in SUPERVISORS:
        hint = nearest(config.supervisor, SUPERVISORS)
        problems.append(f"--supervisor: {config.supervisor!r} is not one of {', '.join(SUPERVISORS)}{hint}")
    _check_store(config, problems)
    _check_tls(config, problems)
    _check_ingress(config, problems)
    _check_dns(config, problems)
    _check_public_address(config, problems)
    if config.bootstrap and config.join:
        problems.append("--bootstrap and --join exclude each other")
    if config.token and not config.join:
        problems.append("--token: only with --join ADDR")
    split_address(config.transport, "--transport", problems)
    for address in config.client:
        split_address(address, "--client", problems)
    for address in config.join:
        split_address(address, "--join", problems)
    for key, value in config.metadata.items():
        if not isinstance(value, str):
            problems.append(f"metadata.{key} must be a string, not {value!r}")
    if not config.engine.startswith(("unix:///", "tcp://", "http://", "https://")):
        problems.append(f"--engine: {config.engine!r} is not unix:///PATH or tcp://HOST:PORT")
    if config.slot_devices and len(set(config.slot_devices)) != 2:
        problems.append(
            f"--slot-devices: needs two devices, one for each image, or none; not {len(config.slot_devices)}"
        )
    problems += [
        f"--slot-devices: {text!r} is not the path of a block device"
        for text in config.slot_devices
        if not text.startswith("/")
    ]
    try:
        shlex.split(config.reboot_command)
    except ValueError as error:
        problems.append(f"--reboot-command: {config.reboot_command!r}: {error}")
    if config.grpc:
        split_address(config.grpc, "--grpc", problems)
