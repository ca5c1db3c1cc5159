"""A model of nftables that applies Argosy's scripts, and refuses what the kernel would refuse."""

from __future__ import annotations

import re
from collections.abc import Iterable

_COMMAND = re.compile(
    r"^(add|insert|delete|flush) (table|set|map|chain|rule|element) ip \S+ ?(\S*) ?(.*)$", re.MULTILINE
)
_DECLARED = re.compile(r"^ *(?:set|map) (\w+) \{.*?(?:elements = (\{.*?\}).*)?$", re.MULTILINE)


def _elements(text: str) -> dict[str, str]:
    return dict(element.partition(" : ")[::2] for element in text.strip("{ }").split(", ") if element)


class Table:
    """The sets, maps and variable chains of one table after these scripts."""

    def __init__(self, scripts: Iterable[str]) -> None:
        self.sets: dict[str, dict[str, str]] = {}
        self.chains: dict[str, list[str]] = {}
        for script in scripts:
            for verb, kind, name, rest in _COMMAND.findall(script):
                if kind == "table":
                    self.sets = {declared: _elements(listed) for declared, listed in _DECLARED.findall(script)}
                    self.chains = {"between_members": re.findall(r"ip saddr @network.*", script)}
                else:
                    self._run(verb, kind, name, rest)

    def _run(self, verb: str, kind: str, name: str, rest: str) -> None:
        objects = self.chains if kind == "chain" else self.sets
        if kind == "rule":
            self.chains[name].append(rest)
        elif kind == "element":
            for key, value in _elements(rest).items():
                if verb == "add":
                    assert self.sets[name].setdefault(key, value) == value
                else:
                    del self.sets[name][key]
        elif verb == "add":
            objects.setdefault(name, [] if kind == "chain" else {})
        elif verb == "flush":
            objects[name].clear()
        else:
            del objects[name]

    def networks(self) -> list[set[str]]:
        """Return the groups of addresses that may reach each other."""
        rules = " ".join(self.chains.get("between_members", ()))
        return [set(self.sets[name]) for name in re.findall(r"saddr @(\w+)", rules)]

    def targets(self, address: str) -> set[str]:
        """Return the addresses to which a virtual address leads."""
        rules = " ".join(self.chains.get(f"service-{address}", ()))
        pools = re.findall(r"mod (\d+) map @(\S+)", rules)
        pooled = {self.sets[name][str(slot)] for size, name in pools for slot in range(int(size))}
        return pooled.union(re.findall(r"dnat to ([\d.]+)", rules))
