"""The networks of a container: ``Network=`` and ``NetworkAlias=``, and the rules between them."""

from __future__ import annotations

import re

from . import default_names, values
from .section import ContainerSpec, PrivateNetwork

#: The maximum number of networks of one container, and of its aliases in each.
NETWORKS_MAX = 16
ALIASES_MAX = 32
#: The network of the containers on the private network that name no ``.network`` file.
DEFAULT = "default"
NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,199}")
ALIAS = default_names.ALIAS
NO_ADDRESS = "a unit moves between machines and cannot own an address; NetworkAlias= gives it a name"
#: Podman's networks that the engine replaces with its own default.
_PODMANS = ("pasta", "slirp4netns", "private", "podman")
_ALONE = ("host", "none")


def alias(value: str) -> str:
    """A name in a network, in lower case; raises ``ValueError``."""
    if not ALIAS.fullmatch(value.lower()):
        raise ValueError(f"{value[:80]!r} is not a host name: letters, digits, _ and -, in parts of at most 63")
    return value.lower()


def take_engine_network(spec: ContainerSpec, value: str) -> str | None:
    """The handler of a ``Network=`` that names no file."""
    if value in _PODMANS:
        spec.networks.append("bridge")
        return f"{value} is Podman's; the container is on the engine's bridge"
    spec.networks += values.network(value)
    return None


def join(spec: ContainerSpec, network: PrivateNetwork, options: str) -> str | None:
    """Put a container into the network of a file; ``options`` follow its name.  Returns a warning, as handlers do."""
    warning = None
    aliases = []
    for option in options.split(",") if options else ():
        key, _, value = option.partition("=")
        if key == "alias":
            aliases.append(alias(value))
        elif key in ("ip", "ip6", "mac"):
            raise ValueError(f"{key}= is not supported: {NO_ADDRESS}")
        elif key in ("interface_name", "host_interface_name"):
            warning = f"{key}= has no effect: a container has one interface, eth0, for all its networks"
        else:
            raise ValueError(f"unknown option {key[:80]!r} of a network; alias=NAME is accepted")
    known = next((other for other in spec.private_networks if other.name == network.name), None)
    if known is None and len(spec.private_networks) == NETWORKS_MAX:
        raise ValueError(f"networks_max: a container is in at most {NETWORKS_MAX} networks")
    if known is None:
        spec.private_networks.append(network)
    (known or network).aliases += aliases
    return warning


def complete(spec: ContainerSpec, default_name: str) -> list[tuple[str, str]]:
    """Give a container its names in each network, as Podman does; returns pairs of a key and a warning."""
    given = {"ContainerName": (spec.name or default_name).lower(), "HostName": spec.hostname.lower()}
    own = [name for key, name in given.items() if key not in spec.late_keys and ALIAS.fullmatch(name)]
    for network in spec.private_networks:
        network.aliases = list(dict.fromkeys(own + spec.aliases + network.aliases)) if network.has_names else []
    if spec.aliases and not spec.private_networks and not has_engine_names(spec):
        return [("NetworkAlias", "has no effect without a network; name a .network file in Network=")]
    return []


def has_engine_names(spec: ContainerSpec) -> bool:
    """Whether a container is in a network of the engine in which that resolves names."""
    return any(name not in (*_ALONE, "bridge") for name in spec.networks)


def problems(spec: ContainerSpec) -> list[tuple[str, str]]:
    """Check a container's networks; returns pairs of a key and its error message."""
    found = []
    names = [*spec.networks, *(network.name for network in spec.private_networks)]
    foreign = [name for name in spec.networks if name != "bridge"]
    if len(names) > NETWORKS_MAX:
        found.append(("Network", f"networks_max: a container is in at most {NETWORKS_MAX} networks"))
    elif len(names) > 1 and (alone := next((name for name in names if name in _ALONE), "")):
        found.append(("Network", f"{alone} cannot be combined with other networks"))
    elif spec.private_networks and foreign:
        reason = "which cannot be combined with a .network file; write such a file for it"
        found.append(("Network", f"{foreign[0]} is a network of one machine's engine, {reason}"))
    elif foreign and "bridge" in spec.networks:
        found.append(("Network", f"the engine does not combine its default bridge with {foreign[0]}"))
    if any(len(aliases) > ALIASES_MAX for aliases in (spec.aliases, *(one.aliases for one in spec.private_networks))):
        found.append(("NetworkAlias", f"aliases_max: a container has at most {ALIASES_MAX} names in a network"))
    return found
