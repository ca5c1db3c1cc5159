"""The flags that change what clients are served."""

from __future__ import annotations

from dataclasses import replace

from actors.replica.state import PeerSettings
from argosy.gateway.settings import ApiSettings
from argosy.host.membership import HostError
from argosy_core.store.kv import total_max

from .urls import CLIENT_FLAGS, listed
from .values import Flag, Flags, Kind, parse_duration

#: The highest values of two flags: etcd recommends no larger requests, and a transaction is applied in one piece.
REQUEST_BYTES_MOST = 10 * 1024 * 1024
TXN_OPERATIONS_MOST = 16_384
_PATHS = {"enable-v2": ("/v2/",), "enable-grpc-gateway": ("/v3/", "/v3beta/")}

FLAGS = (
    Flag("listen-metrics-urls", Kind.LIST, "", "URLs that serve only /metrics, /health, /livez and /readyz"),
    Flag("max-txn-ops", Kind.NUMBER, "128", f"the most operations in a transaction; up to {TXN_OPERATIONS_MOST:,}"),
    Flag("max-request-bytes", Kind.NUMBER, "1572864", "the largest request of v3; up to 10 MiB"),
    Flag("watch-progress-notify-interval", Kind.DURATION, "10m", "time between progress notifications of a watch"),
    Flag("auth-token-ttl", Kind.NUMBER, "300", "seconds after which an unused token expires"),
    Flag("auth-token", Kind.TEXT, "simple", "simple, or jwt with options, of which only ttl= is used"),
    Flag("cors", Kind.LIST, "*", "the origins whose pages may read answers"),
    Flag("host-whitelist", Kind.LIST, "*", "the names that the Host header of a request without TLS may have"),
    Flag("enable-v2", Kind.BOOLEAN, "true", "serve the v2 API"),
    Flag("enable-grpc-gateway", Kind.BOOLEAN, "true", "serve v3 as JSON"),
)


def api_settings(flags: Flags) -> ApiSettings:
    """The settings of the gateway; raises :class:`HostError`."""
    hidden = [path for flag, paths in _PATHS.items() if not flags.is_on(flag) for path in paths]
    return ApiSettings(
        token_s=_token_seconds(flags),
        progress_s=flags.seconds("watch-progress-notify-interval") or ApiSettings().progress_s,
        request_bytes=_at_most(flags, "max-request-bytes", REQUEST_BYTES_MOST),
        txn_operations=_at_most(flags, "max-txn-ops", TXN_OPERATIONS_MOST),
        origins=_unless_all(flags.words("cors")),
        host_names=_unless_all([name.lower() for name in flags.words("host-whitelist")]),
        hidden_paths=tuple(hidden),
    )


def with_room(settings: PeerSettings, api: ApiSettings) -> PeerSettings:
    """Settings with which the log takes the largest request; an operation is larger there than in protobuf."""
    return replace(settings, command_bytes=api.request_bytes + 64 * total_max(api.txn_operations))


def metrics_addresses(flags: Flags) -> tuple[tuple[str, bool], ...]:
    """Each address with whether it has TLS; those for clients serve the same pages anyway."""
    addresses = []
    for has_tls in (False, True):
        taken = [address for flag in CLIENT_FLAGS for address in listed(flags, flag, has_tls)]
        addresses += [(one, has_tls) for one in listed(flags, "listen-metrics-urls", has_tls) if one not in taken]
    return tuple(addresses)


def _at_most(flags: Flags, name: str, most: int) -> int:
    number = flags.number(name) or next(int(flag.default) for flag in FLAGS if flag.name == name)
    if number > most:
        flags.warnings.append(f"--{name} is lowered to {most}, the most that is supported")
    return min(number, most)


def _unless_all(words: list[str]) -> frozenset[str] | None:
    return None if not words or "*" in words else frozenset(words)


def _token_seconds(flags: Flags) -> float:
    kind, *words = flags.words("auth-token") or ["simple"]
    if kind != "simple":
        flags.warnings.append("--auth-token: tokens are Argosy's own, which every member accepts; only ttl= is used")
    ttl = dict(word.partition("=")[::2] for word in words).get("ttl", "0")
    try:
        seconds = parse_duration(ttl)
    except ValueError:
        raise HostError(f"--auth-token: ttl={ttl} is not {Kind.DURATION.value}") from None
    return max(seconds, 0) or flags.number("auth-token-ttl") or ApiSettings().token_s
