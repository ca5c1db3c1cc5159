"""The flags that say which member this is, where it listens, and how it finds its cluster."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from actors.replica.state import TICK_S, PeerSettings
from argosy.drivers.processes.supervisor import BUILT_IN
from argosy.host import store_only
from argosy.host.config import HostConfig
from argosy.host.membership import HostError, Membership
from argosy_core.store.raft import Settings
from transport.peer_tls import PeerTls

from .urls import CLIENT_FLAGS, address_of, has_peer_tls, listed, listening, own_peer_urls
from .values import Flag, Flags, Kind

FLAGS = (
    Flag("name", Kind.TEXT, "default", "this member's name"),
    Flag("data-dir", Kind.TEXT, "", "the data directory; default: NAME.etcd"),
    Flag("listen-peer-urls", Kind.LIST, "http://localhost:2380", "the URLs to listen on for peer traffic"),
    Flag(
        "listen-client-urls",
        Kind.LIST,
        "http://localhost:2379",
        "the URLs to listen on for clients, separated by commas",
    ),
    Flag("listen-client-http-urls", Kind.LIST, "", "more URLs for clients; every URL serves both HTTP and gRPC"),
    Flag("initial-advertise-peer-urls", Kind.LIST, "", "the peer URL to advertise to other members"),
    Flag("advertise-client-urls", Kind.LIST, "", "the URLs to advertise to clients"),
    Flag("initial-cluster", Kind.LIST, "", "NAME=URL,... of the initial members"),
    Flag("initial-cluster-state", Kind.TEXT, "new", "new, or existing for a member that was added"),
    Flag("initial-cluster-token", Kind.TEXT, "etcd-cluster", "a token that is unique to this cluster"),
    Flag("force-new-cluster", Kind.BOOLEAN, "", "keep the data, and remove all other members"),
    Flag("heartbeat-interval", Kind.NUMBER, "", "milliseconds"),
    Flag("election-timeout", Kind.NUMBER, "", "milliseconds"),
    Flag("snapshot-count", Kind.NUMBER, "", "entries between snapshots"),
    Flag("snapshot-catchup-entries", Kind.NUMBER, "", "entries that are kept after a snapshot, for slow members"),
)


def peer_addresses(flags: Flags) -> tuple[str, ...]:
    """Where this member listens for others; raises :class:`HostError`."""
    addresses = tuple(listening("listen-peer-urls", own_peer_urls(flags)))
    if not addresses:
        raise flags.invalid("listen-peer-urls", "a list of URLs")
    return addresses


def host_config(flags: Flags) -> HostConfig:
    """The member's name, data directory and addresses; raises :class:`HostError`."""
    advertised = [address_of("initial-advertise-peer-urls", url) for url in flags.words("initial-advertise-peer-urls")]
    if len(set(advertised)) > 1:
        raise flags.invalid(
            "initial-advertise-peer-urls", "expected one URL, because Argosy supports only one peer URL per member"
        )
    own = advertised[0] if advertised else peer_addresses(flags)[0]
    has_peer_tls(flags)
    name = flags.text("name")
    return HostConfig(
        name=name,
        data_dir=str(Path(flags.text("data-dir") or f"{name}.etcd").absolute()),
        transport=own,
        client=[address for flag in CLIENT_FLAGS for address in listed(flags, flag, with_tls=False)],
        client_tls=[address for flag in CLIENT_FLAGS for address in listed(flags, flag, with_tls=True)],
        insecure=True,  # as etcd, with a warning
        private_network=False,
        supervisor=BUILT_IN,  # it has no units, so systemd is left alone
    )


def client_urls(flags: Flags) -> str:
    """The URLs that clients are told, separated by commas."""
    return flags.text("advertise-client-urls") or flags.text("listen-client-urls")


def peer_settings(flags: Flags) -> PeerSettings:
    """The timing of Raft, and when snapshots are made; raises :class:`HostError`."""
    raft = Settings()
    heartbeat = flags.number("heartbeat-interval")
    election = flags.number("election-timeout")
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
    settings = PeerSettings(raft=raft)
    return replace(
        settings,
        snapshot_entries=flags.number("snapshot-count") or settings.snapshot_entries,
        trailing_entries=flags.number("snapshot-catchup-entries") or settings.trailing_entries,
    )


def founders_of(flags: Flags, own: str) -> dict[str, str]:
    """The peer addresses of ``--initial-cluster``, by name; raises :class:`HostError`."""
    own_name = flags.text("name")
    founders: dict[str, str] = {}
    for entry in flags.words("initial-cluster") or [f"{own_name}=http://{own}"]:
        name, equals, url = entry.partition("=")
        if not equals:
            raise HostError(f"--initial-cluster: {entry!r} is not NAME=URL")
        if name in founders:
            raise HostError(f"--initial-cluster: {name!r} appears twice; Argosy supports only one peer URL per member")
        founders[name] = address_of("initial-cluster", url)
    if founders.get(own_name) != own:
        url = f"{'https' if has_peer_tls(flags) else 'http'}://{own}"
        raise HostError(f"--initial-cluster: it has no {own_name}={url}, which is this member's name and peer URL")
    return founders


def settle_membership(flags: Flags, config: HostConfig, folder: Path, tls: PeerTls | None = None) -> Membership:
    """This member's identity: from its directory, as a founding member, or as a member that was added."""
    known = Membership.load(folder)
    if known is not None:
        return known
    founders = founders_of(flags, config.transport)
    match flags.text("initial-cluster-state"):
        case "new":
            return store_only.found(config, folder, founders, flags.text("initial-cluster-token"), tls)
        case "existing":
            return store_only.join(config, folder, founders, tls)
    raise flags.invalid("initial-cluster-state", "new or existing")
