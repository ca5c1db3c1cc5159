"""The names that Compose and Swarm give containers, as aliases that those of an application have anyway.  Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from .names_table import NetworkNames

#: ``tasks.web`` has the addresses of the instances.
TASKS = "tasks."
_NUMBERED = re.compile(r"(.+)-([1-9][0-9]*)")


def meant_by(
    name: str, networks: Mapping[str, NetworkNames], application: str = ""
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """The services, or else the addresses, of a name in a client's networks.

    It knows ``shop-web-2`` and ``shop_web``, and any name before that of its network, as in ``web.shop_default``.
    With an ``application``, it finds only the services and containers of that application.
    """
    host, _, domain = name.rpartition(".")
    for network, known in networks.items():
        for alias in _aliases(host if host and _plain(domain) == _plain(network) else name):
            services = known.services_of(alias, application)
            addresses = known.addresses_of(alias, application)
            if services or addresses:
                return services, addresses
        for alias, service in _of_stack(name):
            if service in known.services_of(alias, application):
                return (service,), ()
    return (), ()


def _of_stack(name: str) -> Iterator[tuple[str, str]]:
    """The alias and the service for each reading of ``STACK_SERVICE``: either part may have underscores."""
    for at in (at for at, char in enumerate(name) if char == "_" and "." not in name):
        alias = _plain(name[at + 1 :])
        yield alias, f"{alias}.{_plain(name[:at])}"


def _aliases(name: str) -> Iterator[str]:
    """Each container has the name that Quadlet gives it: see ``assembly.default_name``."""
    yield name
    if "." not in name and (numbered := _NUMBERED.fullmatch(_plain(name))):
        yield f"systemd-{numbered[1]}_{numbered[2]}"
        if numbered[2] == "1":
            yield f"systemd-{numbered[1]}"


def _plain(name: str) -> str:
    return re.sub(r"[^a-z0-9]+", "-", name.lower())
