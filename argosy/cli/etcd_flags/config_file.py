"""Reads etcd's configuration file: a YAML map whose keys are mostly the names of flags."""

from __future__ import annotations

from collections.abc import Iterator

import yaml

from argosy.host.config import FILE_BYTES_MAX
from argosy.host.membership import HostError
from argosy_core.rules.unitfile.syntax import nearest
from kernel.util.text_file import read_text

from .table import ALIASES, FLAGS
from .values import Flags, Kind

_TLS_KEYS = ("cert-file", "key-file", "client-cert-file", "client-key-file", "client-cert-auth", "trusted-ca-file")
#: Keys whose values are maps, with the flag of each of their keys.
_SECTIONS: dict[str, dict[str, str]] = {
    "client-transport-security": {
        **{key: key for key in (*_TLS_KEYS, "auto-tls")},
        "allowed-hostname": "client-cert-allowed-hostname",
    },
    "peer-transport-security": {
        **{key: f"peer-{key}" for key in (*_TLS_KEYS, "auto-tls")},
        "allowed-cn": "peer-cert-allowed-cn",
        "allowed-hostname": "peer-cert-allowed-hostname",
        "skip-client-san-verification": "peer-skip-client-san-verification",
    },
    "socket-options": {"reuse-port": "socket-reuse-port", "reuse-address": "socket-reuse-address"},
    "discovery-config": {"discovery-token": "discovery-token", "endpoints": "discovery-endpoints"},
}
#: The flag of each other key.
_KEYS = {
    **{name: name for name in FLAGS if name != "config-file"},
    **ALIASES,
    "experimental-snapshot-catch-up-entries": "snapshot-catchup-entries",
}
_NULL, _BOOLEAN, _INTEGER = (f"tag:yaml.org,2002:{kind}" for kind in ("null", "bool", "int"))


def read_config_file(path: str) -> Flags:
    """The flags in a file.  As in etcd, an unknown key is no error; here it is noted.  Raises :class:`HostError`."""
    try:
        root = yaml.compose(read_text(path, FILE_BYTES_MAX), yaml.SafeLoader)
    except yaml.MarkedYAMLError as error:
        line = error.problem_mark.line + 1 if error.problem_mark else 1
        raise HostError(f"{path}:{line}: this is not YAML: {error.problem}") from None
    except (ValueError, RecursionError, yaml.YAMLError) as error:
        raise HostError(f"--config-file {path}: {error}") from None
    warnings: list[str] = []
    flags = Flags(FLAGS, dict(_settings(path, root, _KEYS, warnings)) if root is not None else {})
    flags.warnings += warnings if flags.given else [*warnings, f"{path} sets nothing: all flags have their defaults"]
    return flags


def _settings(path: str, node: yaml.Node, keys: dict[str, str], warnings: list[str]) -> Iterator[tuple[str, str]]:
    """The flags of a map, and their values.  Nodes are read instead of objects, so a value stays as it was written."""
    if not isinstance(node, yaml.MappingNode):
        raise HostError(f"{_place(path, node)}: lines of the form 'KEY: VALUE' are expected here")
    sections = _SECTIONS if keys is _KEYS else {}
    seen: set[str] = set()
    for key_node, value in node.value:
        key = _scalar(path, key_node)
        if key in seen:
            raise HostError(f"{_place(path, key_node)}: {key} comes twice")
        seen.add(key)
        if value.tag == _NULL:
            continue
        if key in sections:
            yield from _settings(path, value, sections[key], warnings)
        elif key in keys:
            yield keys[key], _value(path, value, FLAGS[keys[key]].kind)
        else:
            hint = nearest(key[:80], [*keys, *sections])
            warnings.append(f"{_place(path, key_node)}: the key {key[:80]!r} is unknown, and has no effect{hint}")


def _value(path: str, node: yaml.Node, kind: Kind) -> str:
    """A value as a flag has it.  A duration that is a number counts nanoseconds."""
    if isinstance(node, yaml.SequenceNode):
        items = {id(item): item for item in node.value}  # an alias is not repeated
        return ",".join(_scalar(path, item) for item in items.values())
    text = _scalar(path, node)
    if kind is Kind.BOOLEAN and node.tag == _BOOLEAN:
        return str(text.lower() in ("true", "yes", "on"))
    return f"{text}ns" if kind is Kind.DURATION and node.tag == _INTEGER else text


def _scalar(path: str, node: yaml.Node) -> str:
    if not isinstance(node, yaml.ScalarNode) or "\0" in node.value:
        raise HostError(f"{_place(path, node)}: a single value is expected here")
    return str(node.value)


def _place(path: str, node: yaml.Node) -> str:
    return f"{path}:{node.start_mark.line + 1}"
