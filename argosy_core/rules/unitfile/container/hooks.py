"""``PostStart=`` and ``PreStop=``: commands that run inside a container after its start and before its stop.  Pure.

A container carries its hooks in labels, with their secrets filled in.  So a host process that has adopted the container
can run them without the cluster.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from .section import ContainerHook, ContainerSpec
lazy from . import inline_secrets

#: The most hooks of each kind.
HOOKS_MAX = 16
_FORM = 'a JSON object like {"command": ["program", "argument"], "user": "root"}'


def read(value: str) -> ContainerHook:
    """Parse the value of a key or a label; raises ``ValueError``."""
    try:
        hook = msgspec.json.decode(value, type=ContainerHook)
    except msgspec.DecodeError as error:
        raise ValueError(f"expected {_FORM}: {error}") from None
    if not hook.command:
        raise ValueError("its command is empty")
    if hook.working_dir and not hook.working_dir.startswith("/"):
        raise ValueError(f"its working_dir {hook.working_dir[:80]!r} is not an absolute path")
    return hook


def take(hooks: list[ContainerHook], value: str) -> None:
    """Add a hook to those of one key; raises ``ValueError``."""
    if len(hooks) >= HOOKS_MAX:
        raise ValueError(f"hooks_max: a container has at most {HOOKS_MAX} hooks of each kind")
    hooks.append(read(value))


def labels(kind: str, hooks: list[ContainerHook]) -> list[str]:
    """The names of the labels for the hooks of one kind, ``post-start`` or ``pre-stop``."""
    return [f"argosy.{kind}.{number}" for number in range(len(hooks))]


def as_labels(spec: ContainerSpec, kept: Mapping[str, bytes]) -> dict[str, str]:
    """The labels with a container's hooks; raises ``ValueError`` if an inline secret is missing."""
    names = labels("post-start", spec.post_start) + labels("pre-stop", spec.pre_stop)
    fill = inline_secrets.filler(spec, kept)
    found = {}
    for name, hook in zip(names, (*spec.post_start, *spec.pre_stop), strict=True):
        environment = dict(zip(hook.environment, fill(hook.environment.values()), strict=True))
        filled = msgspec.structs.replace(hook, command=tuple(fill(hook.command)), environment=environment)
        found[name] = msgspec.json.encode(filled).decode()
    return found
