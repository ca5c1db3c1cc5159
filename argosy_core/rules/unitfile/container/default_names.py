"""The name that a container gets from its unit if its file gives it none."""

from __future__ import annotations

import re
from dataclasses import fields, replace
from operator import attrgetter

from ..names import UnitName
from .section import ContainerSpec

#: What a container can be called in a network.
ALIAS = re.compile(r"(?=.{1,200}$)[a-z0-9_][a-z0-9_-]{0,62}(\.[a-z0-9_][a-z0-9_-]{0,62})*")
#: Reads all fields of a spec. A copy from these takes a fraction of the time of ``dataclasses.replace``.
_fields_of = attrgetter(*(field.name for field in fields(ContainerSpec)))


def default_name(unit: UnitName, is_pod: bool) -> str:
    """Return what Quadlet calls the container or pod of a unit whose file gives it no name."""
    prefix = unit.prefix.removesuffix("-pod") if is_pod else unit.prefix
    return f"systemd-{prefix}_{unit.instance}" if unit.instance else f"systemd-{prefix}"


def renamed(spec: ContainerSpec, before: UnitName, after: UnitName) -> ContainerSpec:
    """Return the container of another unit with the same file.  Its default name is an alias in each network."""
    if spec.name or "ContainerName" in spec.late_keys:
        return spec
    old = default_name(before, spec.is_pod).lower()
    new = default_name(after, spec.is_pod).lower()
    own = [new] if ALIAS.fullmatch(new) else []
    joined = []
    for network in spec.private_networks:
        others = [name for name in network.aliases if name not in (old, new)]
        joined.append(replace(network, aliases=own + others) if network.has_names else network)
    copy = ContainerSpec(*_fields_of(spec))
    copy.private_networks = joined
    return copy
