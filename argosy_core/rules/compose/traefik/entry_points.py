"""Which entry points are public: by the arguments of a Traefik in the project, or else by their customary names."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

from ..model import Service
from .labels import Untranslatable, expect_only, is_true, items, named

HTTP = 80
HTTPS = 443
_CUSTOMARY = {"web": HTTP, "http": HTTP, "websecure": HTTPS, "web-secure": HTTPS, "https": HTTPS}
_ANY_ADDRESS = ("", "0.0.0.0", "::")  # noqa: S104
_UNDERSTOOD = """
    address asdefault http.middlewares http.redirections.* http.tls http.tls.certresolver http.tls.domains* http2.*
    http3 http3.* forwardedheaders.* proxyprotocol.* transport.*"""


class EntryPoint(NamedTuple):
    """What an entry point means for its routers."""

    port: int  # that visitors connect to, after a redirect
    middlewares: tuple[str, ...] = ()


def is_traefik(service: Service) -> bool:
    """Whether a service runs Traefik itself, perhaps from an image with another name."""
    has_entry_points = any(key.startswith("entrypoints.") for key in _settings(service))
    return has_entry_points or re.fullmatch(r"(.*/)?traefik([:@].*)?", service.image) is not None


class EntryPoints:
    """The static configuration, as far as the project shows it."""

    def __init__(self, services: Iterable[Service]) -> None:
        self._proxies = list(filter(is_traefik, services))
        self._settings = _settings(self._proxies[0]) if self._proxies else {}
        self._declared = named(self._settings, "entrypoints")
        switches = (value for key, value in self._settings.items() if key.endswith(".exposedbydefault"))
        self.exposes_by_default = all(map(is_true, switches))

    def of_router(self, names: str) -> list[EntryPoint]:
        """Those in a router's list, or the default ones; raises :class:`Untranslatable`."""
        if len(self._proxies) > 1 or any(key.endswith(".constraints") for key in self._settings):
            raise Untranslatable("the project has several Traefik services, or one with provider constraints")
        if self._proxies and (not self._declared or "configfile" in self._settings or _has_file(self._proxies[0])):
            raise Untranslatable("the project's Traefik does not take its entry points from arguments or variables")
        defaults = [name for name, keys in self._declared.items() if is_true(keys.get("asdefault", ""))]
        return [self._find(name) for name in items(names.lower()) or defaults or self._declared or ["websecure"]]

    def _find(self, name: str) -> EntryPoint:
        if name not in (self._declared or _CUSTOMARY):
            raise Untranslatable(f"the entry point {name[:80]} is unknown, and may be private")
        if not self._declared:
            return EntryPoint(_CUSTOMARY[name])
        keys = {key: value for key, value in self._declared[name].items() if key}  # NAME=true only declares it.
        expect_only(keys, _UNDERSTOOD, f"the entry point {name}")
        if not (port := self._published(keys.get("address", ""))):
            raise Untranslatable(f"the entry point {name} is not published on all addresses")
        is_redirected = port == HTTP and any(key.startswith("http.redirections.") for key in keys)
        return EntryPoint(HTTPS if is_redirected else port, tuple(items(keys.get("http.middlewares", ""))))

    def _published(self, address: str) -> int:
        found = re.fullmatch(r"(?:0\.0\.0\.0|\[::\])?:([0-9]{1,5})(/tcp)?", address)
        proxy = self._proxies[0]
        if found is None or proxy.network_mode == "host":
            return int(found[1]) if found else 0
        ports = (one for one in proxy.ports if (one.target, one.protocol) == (int(found[1]), "tcp"))
        return next((int(one.published) for one in ports if one.host_ip in _ANY_ADDRESS and one.published.isdigit()), 0)


def _has_file(proxy: Service) -> bool:
    """Whether Traefik finds a file, which it prefers to its arguments."""
    targets = [*(mount.target for mount in proxy.volumes), *(config.target for config in proxy.configs)]
    return any(re.fullmatch(r"/etc/traefik/?|.*/traefik\.(toml|ya?ml)", target) for target in targets)


def _settings(proxy: Service) -> dict[str, str]:
    given = dict[str, list[str]]()
    key = ""
    for word in proxy.command or ():
        if word.startswith("--"):
            key, _, value = word[2:].lower().partition("=")
            given.setdefault(key, []).append(value or "true")
        elif key:
            given[key][-1] = word
    flags = {key: ",".join(values) if key.endswith(".middlewares") else values[-1] for key, values in given.items()}
    return flags or {
        name.removeprefix("TRAEFIK_").lower().replace("_", "."): value or ""
        for name, value in proxy.environment.items()
        if name.startswith("TRAEFIK_")
    }
