"""Finds addresses in a container's settings that the private network's ranges make unreachable.  Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network

from ..unitfile.spec import UnitSpec
from .records import NetworkConfig

#: An address that is neither part of a longer word nor the start of a range, such as that of trusted proxies.
_ADDRESS = re.compile(r"(?<![\w.])\d{1,3}(?:\.\d{1,3}){3}(?![\w.]|/\d{1,2}(?![\w/]))")
_WARNINGS_MAX = 5


def warnings(config: NetworkConfig, specs: Iterable[UnitSpec]) -> list[str]:
    """Return a warning for each literal address of these units that lies in one of the cluster's ranges."""
    ranges = {"--container-range": config.container_range, "--service-range": config.service_range}
    found = {}
    for spec in specs:
        container = spec.container
        texts = [*container.environment.values(), *container.hosts] if container is not None else []
        for address in (address for text in texts for address in _ADDRESS.findall(text)):
            for option, own in ranges.items():
                with suppress(ValueError):
                    if IPv4Address(address) in IPv4Network(own):
                        found[address] = (
                            f"{spec.name.full} names {address}, which is in the cluster's own range {own}, so a server "
                            f"outside at that address is unreachable; 'argosy network enable {option}' moves it"
                        )
    return list(found.values())[:_WARNINGS_MAX]
