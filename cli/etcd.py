"""``etcd``: a voter's store with etcd's flags, for suites and tools that launch ``etcd``.

Only Raft, the store and its API run (:mod:`host.store_only`); no units, no scheduler.  Peers speak Argosy's
transport at their peer URLs, without TLS, and therefore on loopback only.
"""

from __future__ import annotations

import argparse
import logging
import os
import re
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from actors.replica.state import TICK_S, PeerSettings
from brain import commands
from brain.keyspace import HISTORY_AGE_MS, HISTORY_REVISIONS, HISTORY_REVISIONS_MIN
from brain.kv import HISTORY_AGE_MS_MIN
from brain.raft import Settings
from gateway.status import ETCD_VERSION
from host import store_only
from host.config import HostConfig
from host.facts import VERSION
from host.membership import HostError, Membership, lock_directory
from host.process import serve
from kernel._aliases import keep_old_names
from kernel.host_port import host_of, is_loopback, join_host_port

from .output.terminal import log_to_stderr

logger = logging.getLogger("argosy.etcd")

#: (flag, default, what it means); each is also a variable ``ETCD_...`` and takes one or two dashes.
FLAGS: tuple[tuple[str, str, str], ...] = (
    ("name", "default", "this member's name"),
    ("data-dir", "", "where its state lives; NAME.etcd when not given"),
    ("listen-peer-urls", "http://localhost:2380", "where other peers reach it"),
    ("listen-client-urls", "http://localhost:2379", "where clients reach it; a comma list"),
    ("initial-advertise-peer-urls", "", "the peer URL that others are told"),
    ("advertise-client-urls", "", "the client URLs that clients are told"),
    ("initial-cluster", "", "NAME=URL,... of the founding members"),
    ("initial-cluster-state", "new", "new, or existing for a member that was added"),
    ("initial-cluster-token", "etcd-cluster", "tells clusters apart"),
    ("heartbeat-interval", "", "milliseconds"),
    ("election-timeout", "", "milliseconds"),
    ("snapshot-count", "", "entries between snapshots"),
    ("quota-backend-bytes", "", "size of the store at which writes are refused"),
    ("auto-compaction-retention", "", "history that is kept: a duration, or revisions"),
    ("auto-compaction-mode", "periodic", "periodic or revision"),
    ("log-level", "info", "debug, info, warn, error"),
)
#: Flags whose value is optional, as that of Go's boolean flags is.  They are all ignored.
_BOOLEANS = (
    "debug",
    "enable-grpc-gateway",
    "enable-pprof",
    "enable-v2",
    "experimental-initial-corrupt-check",
    "initial-election-tick-advance",
    "pre-vote",
    "strict-reconfig-check",
    "unsafe-no-fsync",
)
#: Accepted without effect: Argosy always does what they ask for, or has nothing that they could change.
IGNORED = (
    *_BOOLEANS,
    "auth-token",
    "backend-batch-interval",
    "backend-batch-limit",
    "bcrypt-cost",
    "cors",
    "discovery-fallback",
    "experimental-corrupt-check-time",
    "grpc-keepalive-interval",
    "grpc-keepalive-min-time",
    "grpc-keepalive-timeout",
    "host-whitelist",
    "listen-metrics-urls",
    "log-output",
    "log-outputs",
    "logger",
    "max-request-bytes",
    "max-snapshots",
    "max-txn-ops",
    "max-wals",
    "metrics",
    "proxy",
    "wal-dir",
    *("corrupt-check-time", "election-tick-advance", "min-time"),  # not etcd's, but version 0.2.0 accepts them
)


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> Any:
        print(f"etcd: {message}; 'etcd --help' lists what is accepted", file=sys.stderr)
        raise SystemExit(2)


def parse(argv: list[str], environment: dict[str, str]) -> argparse.Namespace:
    """Flags, then ``ETCD_*`` variables, then defaults; exits with 2 on what is not known."""
    parser = _Parser(prog="etcd", description="Argosy's store with etcd's flags.", allow_abbrev=False)
    parser.add_argument("-version", "--version", action="store_true", help="print the version and exit")
    for flag, default, text in FLAGS:
        given = environment.get("ETCD_" + flag.upper().replace("-", "_"), default)
        parser.add_argument(f"-{flag}", f"--{flag}", default=given, help=text, metavar="X")
    for flag in IGNORED:
        options: dict[str, Any] = {"help": argparse.SUPPRESS}
        if flag in _BOOLEANS:
            options |= {"nargs": "?", "const": "true"}
        parser.add_argument(f"-{flag}", f"--{flag}", **options)
    return parser.parse_args(argv)


def address_of(flag: str, url: str) -> str:
    """``HOST:PORT`` of a URL; raises :class:`HostError`."""
    parts = urlsplit(url)
    try:
        port = parts.port
    except ValueError:
        port = None
    if parts.scheme != "http" or not parts.hostname or port is None:
        raise HostError(f"--{flag}: {url!r} is not http://HOST:PORT")
    host = "127.0.0.1" if parts.hostname == "localhost" else parts.hostname
    return join_host_port(host, port)


def _number(flags: argparse.Namespace, name: str) -> int:
    text = getattr(flags, name.replace("-", "_"))
    if not text:
        return 0
    if not text.isdigit():
        raise HostError(f"--{name}: {text!r} is not a whole number")
    return int(text)


def peer_settings(flags: argparse.Namespace, seeds: dict[str, str]) -> PeerSettings:
    """Timing and limits; raises :class:`HostError`."""
    raft = Settings()
    heartbeat, election = _number(flags, "heartbeat-interval"), _number(flags, "election-timeout")
    if heartbeat or election:
        tick_ms = TICK_S * 1000
        raft = Settings(
            heartbeat_ticks=max(1, round((heartbeat or 100) / tick_ms)),
            election_ticks=max(1, round((election or 1000) / tick_ms)),
        )
    try:
        raft.validate()
    except ValueError as error:
        raise HostError(f"--election-timeout: {error} (a tick is {TICK_S * 1000:g} ms)") from None
    settings = PeerSettings(raft=raft, seeds=tuple(seeds.items()))
    entries, quota = _number(flags, "snapshot-count"), _number(flags, "quota-backend-bytes")
    if entries:
        settings = replace(settings, snapshot_entries=entries)
    return replace(settings, quota_bytes=quota) if quota else settings


def history_of(flags: argparse.Namespace) -> commands.Command | None:
    """The command that ``--auto-compaction-retention`` stands for; None without it."""
    text, mode = flags.auto_compaction_retention, flags.auto_compaction_mode
    if not text or text == "0":
        return None
    if mode == "revision":
        revisions = _number(flags, "auto-compaction-retention")
        return commands.set_history(max(revisions, HISTORY_REVISIONS_MIN), HISTORY_AGE_MS)
    if mode != "periodic":
        raise HostError(f"--auto-compaction-mode: periodic or revision, not {mode!r}")
    found = re.fullmatch(r"(\d+)(h|m|s|)", text)
    if found is None:
        raise HostError(f"--auto-compaction-retention: {text!r} is not a number of hours, or like 30m or 24h")
    seconds = int(found[1]) * {"h": 3600, "": 3600, "m": 60, "s": 1}[found[2]]
    return commands.set_history(HISTORY_REVISIONS, max(seconds * 1000, HISTORY_AGE_MS_MIN))


def _founders(flags: argparse.Namespace, own: str) -> dict[str, str]:
    """Peer address by name."""
    text = flags.initial_cluster or f"{flags.name}=http://{own}"
    founders: dict[str, str] = {}
    for entry in text.split(","):
        name, equals, url = entry.partition("=")
        if not equals:
            raise HostError(f"--initial-cluster: {entry!r} is not NAME=URL")
        if name in founders:
            raise HostError(f"--initial-cluster: {name!r} comes twice; a member has one peer URL here")
        founders[name] = address_of("initial-cluster", url)
    if founders.get(flags.name) != own:
        raise HostError(f"--initial-cluster: it has no {flags.name}=http://{own}, which this member is told to be")
    return founders


def settle_membership(flags: argparse.Namespace, config: HostConfig, folder: Path) -> Membership:
    """This member's identity: from its directory, as a founding member, or as a member that was added."""
    known = Membership.load(folder)
    if known is not None:
        return known
    founders = _founders(flags, config.transport)
    match flags.initial_cluster_state:
        case "new":
            return store_only.found(config, folder, founders, flags.initial_cluster_token)
        case "existing":
            return store_only.join(config, folder, founders)
    raise HostError(f"--initial-cluster-state: new or existing, not {flags.initial_cluster_state!r}")


def main() -> None:
    """Entry point."""
    flags = parse(sys.argv[1:], dict(os.environ))
    if flags.version:
        print(f"etcd Version: {ETCD_VERSION['etcdserver']}\nArgosy Version: {VERSION}")
        return
    log_to_stderr(getattr(logging, flags.log_level.upper(), logging.INFO))
    try:
        own = address_of("initial-advertise-peer-urls", flags.initial_advertise_peer_urls or flags.listen_peer_urls)
        listen = address_of("listen-peer-urls", flags.listen_peer_urls)
        if not is_loopback(host_of(listen)):
            raise HostError(
                f"--listen-peer-urls: {listen} is not on loopback, and these peers have no TLS; "
                "'argosy start' makes a cluster over a network, with certificates"
            )
        clients = tuple(address_of("listen-client-urls", u) for u in flags.listen_client_urls.split(","))
        folder = Path(flags.data_dir or f"{flags.name}.etcd").absolute()
        config = HostConfig(name=flags.name, data_dir=str(folder), transport=own, client=list(clients))
        lock_directory(folder)
        membership = settle_membership(flags, config, folder)
        urls = flags.advertise_client_urls or flags.listen_client_urls
        mode = store_only.StoreOnly(peer_settings(flags, membership.seeds), urls, history_of(flags))
    except HostError as error:
        print(f"etcd: {error}", file=sys.stderr)
        raise SystemExit(1) from None
    raise SystemExit(serve(config, folder, membership, mode))


keep_old_names(globals())
