"""``etcd``: a voter's store with etcd's flags, for everything that launches ``etcd``.

Only Raft, the store and its API run (:mod:`argosy.host.store_only`); no units, no scheduler.  Peers speak Argosy's
transport at their peer URLs.  :mod:`argosy.cli.etcd_flags` has the flags.
"""

from __future__ import annotations

import logging
import os
import sys
from dataclasses import replace
from pathlib import Path

from argosy.gateway.status import ETCD_VERSION
from argosy.host.data_directory import check_data, check_not_alone
from argosy.host.membership import HostError, Membership, lock_directory
from argosy.host.store_only import StoreOnly
from argosy.host.store_process import StoreProcess, serve_process
from argosy.host.version import VERSION
lazy from argosy.host.repair import force_new_cluster

from .etcd_flags import api, history, logs, member, parsing, tls
from .etcd_flags.table import EFFECTIVE
from .etcd_flags.values import Flags

logger = logging.getLogger("argosy.etcd")


def usage() -> str:
    """The text of ``--help``."""
    lines = ["usage: etcd [flags]", "", "Argosy's store with etcd's flags; each is also a variable ETCD_*.", ""]
    for flag in EFFECTIVE:
        lines += [f"  --{flag.name} {flag.default}".rstrip(), f"      {flag.meaning}"]
    return "\n".join([*lines, "", "etcd's other flags are noted in the log if they are harmless, and refused if not."])


def restore_options(flags: Flags) -> list[str]:
    """The options with which ``argosy cluster snapshot restore`` makes this member."""
    peer_url = (flags.words("initial-advertise-peer-urls") or flags.words("listen-peer-urls"))[0]
    log = ["--wal-dir", flags.text("wal-dir")] if flags.text("wal-dir") else []
    return ["--name", flags.text("name"), "--initial-advertise-peer-urls", peer_url, *log]


def run(flags: Flags) -> int:
    """Run a member until it is stopped; returns the exit status, raises :class:`HostError`."""
    logs.open_log(flags)
    config = member.host_config(flags)
    limits = api.api_settings(flags)
    settings = api.with_room(history.with_retention(flags, member.peer_settings(flags)), limits)
    mode = StoreOnly(settings, member.client_urls(flags), limits, metrics_addresses=api.metrics_addresses(flags))
    is_forced = flags.is_on("force-new-cluster")
    folder = Path(config.data_dir)
    check_data(folder, restore_options(flags), flags.text("wal-dir"))
    lock_directory(folder)
    addresses = member.peer_addresses(flags)
    peer_tls = tls.peer_tls(flags, folder, addresses)
    client_tls = tls.client_tls(flags, folder)
    mode = replace(mode, peer_addresses=addresses, peer_tls=peer_tls, client_tls=client_tls)
    for warning in flags.warnings:
        logger.warning("%s", warning)
    membership = member.settle_membership(flags, config, folder, peer_tls)
    if len(flags.words("initial-cluster")) > 1 and not is_forced:
        check_not_alone(folder)
    if is_forced:
        _force_new_cluster(folder, membership)
    mode = replace(mode, settings=replace(settings, seeds=tuple(membership.seeds.items())))
    return serve_process(config, lambda: StoreProcess(config, folder, membership, mode))


def _force_new_cluster(folder: Path, membership: Membership) -> None:
    if recovered := force_new_cluster(folder, membership):
        logger.warning(
            "--force-new-cluster: all other members were removed, and the revision went from %d to %d; "
            "the old state is in %s",
            recovered.was,
            recovered.revision,
            recovered.aside,
        )


def main() -> None:
    """Entry point."""
    try:
        flags = parsing.parse(sys.argv[1:], os.environ)
        if parsing.HELP in flags.given:
            print(usage())
        elif parsing.VERSION in flags.given:
            print(f"etcd Version: {ETCD_VERSION['etcdserver']}\nArgosy Version: {VERSION}")
        else:
            raise SystemExit(run(flags))
    except parsing.UsageError as error:
        print(f"etcd: {error}; 'etcd --help' lists what is accepted", file=sys.stderr)
        raise SystemExit(2) from None
    except HostError as error:
        print(f"etcd: {error}", file=sys.stderr)
        raise SystemExit(1) from None
