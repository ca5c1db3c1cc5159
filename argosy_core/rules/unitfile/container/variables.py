"""Variables of a container's unit.

Quadlet makes a command line of [Container], so systemd replaces ``${NAME}`` in every key, with the variables of
[Service].  Those stay outside the container, which gets Argosy's own and what [Container] gives it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping

from kernel.util.text import decode_utf8

from .. import execution, variables
from ..spec import UnitSpec
from .section import ContainerSpec
lazy from ..environment import WARNINGS_MAX, Variables

#: The maximum number of characters that variables add to the words of a container.
EXPANDED_CHARS_MAX = 1024 * 1024
_REFERENCE = re.compile(r"\$\$|\$\{(\w+)\}")
_PROXIES = frozenset(f(f"{kind}_proxy") for kind in ("http", "https", "ftp", "no") for f in (str.lower, str.upper))


def names_in(word: str) -> list[str]:
    """The variables that a word refers to."""
    return [word[1:]] if variables.is_split(word) else [name for name in _REFERENCE.findall(word) if name]


def port_variables(ports: Collection[str]) -> dict[str, str]:
    """The variables of these Port=, each with the name of its port."""
    return {f"PORT_{name.upper()}": name for name in ports} | ({"PORT": next(iter(ports))} if ports else {})


def _is_argosys(name: str, others: Collection[str]) -> bool:
    return name.startswith("ARGOSY_") or name == "INVOCATION_ID" or name in others


def of_file(spec: UnitSpec) -> dict[str, str]:
    """The variables of a service whose values are in its file."""
    unset = {entry.partition("=")[0] for entry in spec.unset_environment}
    return {name: value for name, value in (execution.variables(spec) | spec.environment).items() if name not in unset}


def set_later(spec: UnitSpec) -> Callable[[str], bool]:
    """A test whether a variable of this service can get its value, or another one, on the machine."""
    of_machine = {*spec.pass_environment, *port_variables(dict(spec.ports))}
    return lambda name: bool(spec.environment_files) or (_is_argosys(name, of_machine) and name not in spec.environment)


def partly_replaced(word: str, known: Mapping[str, str]) -> str:
    """A word in which the variables that are not known stay as they are written."""
    return _REFERENCE.sub(lambda match: known.get(match[1], match[0]), word)


class Replacer:
    """Replaces the variables in words that must remain one word each."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self.environment = environment
        self._added = 0

    def count(self, *words: str) -> None:
        """Count what the variables of words will add; raises ``ValueError`` above the limit."""
        self._added += sum(len(self.environment.get(name, "")) for word in words for name in names_in(word))
        if self._added > EXPANDED_CHARS_MAX:
            raise ValueError(f"expanded_chars_max: variables add more than {EXPANDED_CHARS_MAX} characters")

    def replace(self, word: str) -> str:
        """The word with its variables replaced; raises ``ValueError``."""
        if "$" not in word:
            return word
        self.count(word)
        found = variables.expand([word], self.environment)
        if len(found) != 1:
            raise ValueError(
                f"{word} is {len(found)} words, and one is needed; write ${{NAME}}, or $$ for a dollar sign"
            )
        return found[0]


def passed(spec: ContainerSpec, service: Mapping[str, str]) -> dict[str, str]:
    """The variables of the service that [Container] asks for."""
    names = {*spec.passed_variables, *(_PROXIES if spec.passes_proxies else ())}
    lengths = {len(name) - 1 for name in names if name.endswith("*")}
    return {
        name: value
        for name, value in service.items()
        if name in names or any(f"{name[:length]}*" in names for length in lengths)
    }


def of_argosy(service: Mapping[str, str], ports: Collection[str]) -> dict[str, str]:
    """Argosy's own among the variables of a service."""
    of_ports = port_variables(ports)
    return {name: value for name, value in service.items() if _is_argosys(name, of_ports)}


def of_container(
    spec: ContainerSpec, service: Mapping[str, str], files: Mapping[str, str], ports: Collection[str]
) -> dict[str, str]:
    """The variables that Environment= overrides.  ``files``: those of the container's environment files."""
    by_name = {name: service[name] for name in spec.passed_variables if name in service}
    return of_argosy(service, ports) | passed(spec, service) | dict(files) | by_name


def read_file(service: Mapping[str, str], data: bytes) -> Variables:
    """Read an environment file as Podman does: quotes and backslashes are ordinary characters.

    A name without a value stands for the service's variable.  Raises ``ValueError``.
    """
    out: dict[str, str] = {}
    warnings = []
    for number, raw in enumerate(re.split(r"\r\n?|\n", decode_utf8(data)), 1):
        line = raw.lstrip(" \t")
        name, equals, value = line.partition("=")
        if not line or line.startswith("#"):
            continue
        if not name:
            raise ValueError(f"line {number} has no name before its =")
        if equals:
            out[name] = value
        elif name.endswith("*"):
            out |= {known: text for known, text in service.items() if known.startswith(name[:-1])}
        elif name in service:
            out[name] = service[name]
        is_quoted = len(value) > 1 and value[0] == value[-1] in "\"'"
        if equals and (" " in name or is_quoted or value.endswith((" ", "\t"))):
            warnings.append(f"line {number}: as in Podman, spaces and quotes are a part of the name and the value")
    return Variables(out, warnings[:WARNINGS_MAX])
