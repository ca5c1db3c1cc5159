"""Secrets in unit files, and their names."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

#: The maximum size of a secret in bytes, and the most secrets of a project, or of a cluster that is not upgraded.
SECRET_BYTES_MAX = 512_000
SECRETS_MAX = 1000
#: The directory in a container for secrets that have no target.
FOLDER = "/run/secrets"
#: The registry of an image whose name has none.
DEFAULT_REGISTRY = "docker.io"
#: Stands for the user or group that the unit runs as.
UNITS_OWN = -1
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,199}\Z")
_REGISTRY = re.compile(r"([A-Za-z0-9][A-Za-z0-9.-]{0,252}|\[[0-9A-Fa-f:]+\])(:[0-9]{1,5})?\Z")
_LOGIN = "registry/"


@dataclass(frozen=True, slots=True)
class Secret:
    """A secret that a unit receives, as a file or as a variable."""

    name: str
    is_variable: bool = False
    target: str = ""  # the file's path, or the variable's name
    uid: int = 0
    gid: int = 0
    mode: int = 0o444


def resolve(
    secrets: Iterable[Secret], values: Mapping[str, bytes]
) -> tuple[dict[str, str], list[tuple[Secret, bytes]]]:
    """The variables and the files that a unit receives; raises ``ValueError`` for a missing or unsuitable value."""
    variables: dict[str, str] = {}
    files: list[tuple[Secret, bytes]] = []
    for secret in secrets:
        if secret.name not in values:
            raise ValueError(f"secret {secret.name} is not kept in the cluster; argosy secret set {secret.name}")
        if not secret.is_variable:
            files.append((secret, values[secret.name]))
            continue
        try:
            variables[secret.target] = values[secret.name].decode().rstrip("\n")
        except UnicodeDecodeError:
            raise ValueError(f"secret {secret.name} is not UTF-8 text, so it cannot be a variable") from None
    return variables, files


def check_name(name: str) -> str:
    """Return a valid name of a secret; raises ``ValueError`` for any other."""
    if not _NAME.match(name):
        raise ValueError(f"secret {name!r}: a name can have up to 200 letters, digits and . _ -")
    return name


def version_of(name: str, version_id: str) -> str:
    """The name under which a version of a secret is stored; no other secret can have it."""
    return f"{name}@{version_id}"


def is_version(name: str) -> bool:
    """Whether a stored secret is a version of another."""
    return "@" in name


def secret_of(name: str) -> str:
    """The secret that a stored one is, or is a version of."""
    return name.partition("@")[0]


def login_of(registry: str) -> str:
    """The name under which the login of a registry is stored; no other secret can have it."""
    if not _REGISTRY.match(registry):
        raise ValueError(f"registry {registry!r}: expected HOST or HOST:PORT, with an IPv6 address in brackets")
    return _LOGIN + registry


def is_login(name: str) -> bool:
    """Whether a secret is the login of a registry."""
    return name.startswith(_LOGIN)


def registry_of_login(name: str) -> str:
    """The reverse of :func:`login_of`; empty for an ordinary secret."""
    return name.removeprefix(_LOGIN) if name.startswith(_LOGIN) else ""


def registry_of(image: str) -> str:
    """The registry that an image comes from, as the engine reads its name."""
    first, slash, _ = image.partition("/")
    return first if slash and ("." in first or ":" in first or first == "localhost") else DEFAULT_REGISTRY


def parse(value: str, in_container: bool = True) -> Secret:
    """``NAME[,type=mount|env][,target=...][,uid=][,gid=][,mode=]``; raises ``ValueError``.

    A file of a container has a path in it, and all its users may read it; one of a process has a
    name in the unit's directory of secrets, and the unit's user alone may read it.
    """
    name, *words = value.split(",")
    given: dict[str, str] = {}
    for word in words:
        key, equals, text = word.partition("=")
        if not equals or key not in ("type", "target", "uid", "gid", "mode"):
            raise ValueError(f"{word!r} is not one of type=, target=, uid=, gid=, mode=")
        given[key] = text
    kind = given.get("type", "mount")
    target = given.get("target", "") or check_name(name)
    if kind not in ("mount", "env"):
        raise ValueError(f"type={kind} is not one of mount, env")
    if kind == "env":
        if {"uid", "gid", "mode"} & set(given):
            raise ValueError("uid=, gid= and mode= are for type=mount")
        if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*", target):
            raise ValueError(
                f"target={target}: expected a variable name of letters, digits and _, with no leading digit"
            )
    elif not in_container:
        if "/" in target or target in (".", ".."):
            raise ValueError(
                f"target={target}: expected a file name without /; it is created in $CREDENTIALS_DIRECTORY"
            )
    elif not target.startswith("/"):
        if "/" in target or target in (".", ".."):
            raise ValueError(f"target={target}: expected a file name or an absolute path")
        target = f"{FOLDER}/{target}"
    elif ":" in target or ".." in target.split("/"):
        raise ValueError(f"target={target}: the path cannot contain ':' or '..'")
    owner, mode = (0, 0o444) if in_container or kind == "env" else (UNITS_OWN, 0o400)
    return Secret(
        check_name(name),
        kind == "env",
        target,
        number(given, "uid", owner, 10),
        number(given, "gid", owner, 10),
        number(given, "mode", mode, 8),
    )


def number(given: dict[str, str], key: str, default: int, base: int) -> int:
    """The option ``mode``, ``uid`` or ``gid``; raises ``ValueError``."""
    if key not in given:
        return default
    text = given[key]
    try:
        value = int(text, base)
    except ValueError:
        value = -1
    if not 0 <= value <= (0o777 if key == "mode" else 2**31 - 1):
        raise ValueError(f"{key}={text} is not {'a mode like 0400' if key == 'mode' else 'a user or group id'}")
    return value
