"""Notices variables whose absence would empty a live password or widen a grant, as in a clone without ``.env``."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache, partial

from msgspec.structs import replace

from ...unit_identity import KeyRight
from ...unitfile.container.inline_secrets import placeholder
from ...unitfile.container.section import ContainerSpec
from ...unitfile.spec import UnitSpec
from ...wording import first_of
from ..unset_use import ENVIRONMENT, KEYS, USER, UnsetUse
from .comparison import Comparison, before_and_after
from .harm import Harm

KIND = "unset-variable"
_NAMED_MAX = 10


def find(compared: Comparison) -> Iterator[Harm]:
    """Yield one harm for each variable, with all that it would do."""
    record = compared.record
    provenance = record.provenance_of(record.current) if record is not None else None
    unset_before = set(provenance.unset.split()) if provenance is not None else set()
    pairs_of = cache(partial(before_and_after, compared))
    names = compared.names()
    effects: dict[tuple[str, bool], dict[str, None]] = {}
    for use in compared.evidence.unset:
        newly_unset = [name for name in use.variables if name not in unset_before]
        for before, after in pairs_of(use.service):
            for effect in _effects(
                replace(use, service=names.of_stem(use.service)), before, after, is_new=bool(newly_unset)
            ):
                for name in newly_unset or use.variables:
                    effects.setdefault((name, use.key == ENVIRONMENT and not use.entry), {})[effect] = None
    for (name, is_file), listed in sorted(effects.items()):
        cause = f"the file {name} is missing" if is_file else f"the variable {name} has no value"
        yield Harm(
            kind=KIND,
            subject=name,
            text=f"{cause}, which would {first_of(list(listed), _NAMED_MAX)}",
            remedy="Restore it" if is_file else "Set it in your shell or in .env, or name its file with --env-file",
        )


def _effects(use: UnsetUse, before: UnitSpec, after: UnitSpec, is_new: bool) -> Iterator[str]:
    """Yield what a use would do to a service.  ``is_new`` is false if the live release lacked its variables too."""
    if use.key == KEYS:
        for right in _widened(before.keys, after.keys):
            yield f"widen the keys of {use.service} to {right.prefix or '/'}"
    elif use.key == ENVIRONMENT:
        for entry in [use.entry] if use.entry else _absent_variables(before, after):
            if _loses_password(use, entry, before, after, is_new):
                password = f"the password in {entry} of {use.service}"
                yield f"reset {password} to its default" if use.has_default else f"empty {password}"
    elif use.key != USER and is_new and len(_container(after).inline_secrets) < len(_container(before).inline_secrets):
        yield f"empty a password in the {use.key} of {use.service}"


def _widened(before: list[KeyRight], after: list[KeyRight]) -> Iterator[KeyRight]:
    """Yield the new entries that reach beyond a live one, and that no live one covers."""
    for right in after:
        is_wider = any(old.prefix != right.prefix and old.prefix.startswith(right.prefix) for old in before)
        if is_wider and not any(old.includes(right) for old in before):
            yield right


def _loses_password(use: UnsetUse, entry: str, before: UnitSpec, after: UnitSpec, is_new: bool) -> bool:
    old = _password_in(before, entry)
    new = _password_in(after, entry)
    if not old or new == old:
        return False
    if new:  # What is left still looks like a password, as "admin:" does.
        return is_new and use.is_password
    is_empty = not _container(after).environment.get(entry)
    return is_new or (is_empty and bool(use.entry))


def _absent_variables(before: UnitSpec, after: UnitSpec) -> list[str]:
    old, new = (
        {*container.environment, *(secret.target for secret in container.secrets if secret.is_variable)}
        - container.inline_secrets
        - container.value_secrets
        for container in map(_container, (before, after))
    )
    return sorted(old - new)


def _password_in(spec: UnitSpec, variable: str) -> str:
    """Return the version of the secret that holds a variable, or an empty string if it is no recognized password."""
    container = _container(spec)
    value = container.environment.get(variable, "")
    for secret in container.secrets:
        is_inline = secret.target in container.inline_secrets
        if secret.is_variable and (placeholder(secret.target) in value if is_inline else secret.target == variable):
            return spec.secret_versions.get(secret.name, secret.name)
    return ""


def _container(spec: UnitSpec) -> ContainerSpec:
    return spec.container or ContainerSpec()
