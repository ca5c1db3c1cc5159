"""The flags that change what clients are served."""

from __future__ import annotations

from gateway.settings import ApiSettings

from .values import Flag, Flags, Kind

FLAGS = (
    Flag("listen-metrics-urls", Kind.LIST, "", "URLs that serve only /metrics, /health, /livez and /readyz"),
    Flag("max-txn-ops", Kind.NUMBER, "128", "the most operations in a transaction"),
    Flag("max-request-bytes", Kind.NUMBER, "1572864", "the largest request of v3"),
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
    default = ApiSettings()
    return ApiSettings(
        token_s=flags.number("auth-token-ttl") or default.token_s,
        progress_s=flags.seconds("watch-progress-notify-interval") or default.progress_s,
    )
