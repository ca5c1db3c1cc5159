"""Reads the flags from the command line and the ``ETCD_*`` variables, or from a configuration file."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from argosy.host.membership import HostError
from argosy_core.rules.unitfile.syntax import nearest

from .table import ALIASES, FLAGS, HARMLESS, REFUSED
from .values import Flags, Kind
lazy from .config_file import read_config_file

#: Flags that print something instead of starting a member; they have no variables.
HELP = "help"
VERSION = "version"
#: The other programs in etcd's executable.
_SUBCOMMANDS = ("gateway", "grpc-proxy")


class UsageError(HostError):
    """A command line that cannot be read."""


def variable_of(name: str) -> str:
    """The environment variable of a flag."""
    return "ETCD_" + name.upper().replace("-", "_")


def parse(argv: Sequence[str], environment: Mapping[str, str]) -> Flags:
    """A flag overrides its variable, and a configuration file replaces both; raises :class:`HostError`."""
    names = {variable_of(name): name for name in (*ALIASES, *FLAGS)}
    given = {ALIASES.get(name, name): environment[key] for key, name in names.items() if environment.get(key)}
    given.update(_command_line(argv))
    flags = Flags(FLAGS, given)
    if HELP in given or VERSION in given:
        return flags
    if path := given.pop("config-file", ""):
        flags = read_config_file(path)
        flags.warnings += [f"--{name} is ignored, as all flags and variables are with --config-file" for name in given]
    else:
        unknown = sorted(key for key in environment if key.startswith("ETCD_") and key not in names)
        flags.warnings += [f"the variable {key} belongs to no flag{nearest(key, list(names))}" for key in unknown]
    _check(flags)
    return flags


def _command_line(argv: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Flags and their values.  As in Go, a flag has one dash or two, and its value follows ``=`` or a space."""
    words = list(reversed(argv))
    while words:
        word = words.pop()
        if word == "--" and not words:
            return
        if word in _SUBCOMMANDS:
            raise UsageError(f"'etcd {word}' is not part of Argosy")
        if not word.startswith("-"):
            raise UsageError(f"{word!r} is not a flag")
        spelled, has_value, value = word.partition("=")
        name = spelled.removeprefix("-").removeprefix("-")
        name = ALIASES.get(name, name)
        if name in ("h", HELP, VERSION):
            yield VERSION if name == VERSION else HELP, "true"
            continue
        if name not in FLAGS:
            raise UsageError(f"there is no flag {spelled}{nearest(spelled, [f'--{known}' for known in FLAGS])}")
        if not has_value:
            if FLAGS[name].kind is Kind.BOOLEAN and (not words or words[-1].startswith("-")):
                value = "true"
            elif words and not words[-1].startswith("--"):
                value = words.pop()
            else:
                raise UsageError(f"{spelled} needs a value")
        yield name, value


def _check(flags: Flags) -> None:
    """Refuse what cannot be done, and note what has no effect.  The values stay out of the log: one is a password."""
    for flag in REFUSED:
        if flags.is_on(flag.name) if flag.kind is Kind.BOOLEAN else flags.text(flag.name) != flag.default:
            raise HostError(f"--{flag.name} is not supported: {flag.meaning}")
    urls = flags.words("listen-metrics-urls")
    if any(url.startswith("unix") for url in urls):
        flags.given["listen-metrics-urls"] = ",".join(url for url in urls if not url.startswith("unix"))
        flags.warnings.append("--listen-metrics-urls: Unix sockets are not opened")
    flags.warnings += [f"--{flag.name} has no effect: {flag.meaning}" for flag in HARMLESS if flag.name in flags.given]
