"""``Secret=NAME,type=inline,target=WORD``: the secret's value stands in for ``{{WORD}}`` in a container's settings.

With ``type=values``, the secret is a JSON object, and each member stands in for ``{{WORD.KEY}}``.

A value is put in when the container is created, after all quotes and variables are read, so none needs escaping and
none can change another setting.  Pure.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Any

from .. import secrets
from . import private_values
from .section import ContainerSpec
from .variables import EXPANDED_CHARS_MAX

_PLACEHOLDER = re.compile(r"\{\{(\w+(?:\.\w+)?)\}\}")


def placeholder(target: str) -> str:
    """What stands for the secret with this ``target=``."""
    return "{{" + target + "}}"


def others(spec: ContainerSpec) -> list[secrets.Secret]:
    """The secrets that the container gets as files and variables."""
    return [secret for secret in spec.secrets if not _is_inline(spec, secret)]


def _is_inline(spec: ContainerSpec, secret: secrets.Secret) -> bool:
    return secret.is_variable and secret.target in spec.inline_secrets | spec.value_secrets


def filled(create: dict[str, Any], spec: ContainerSpec, kept: Mapping[str, bytes]) -> dict[str, Any]:
    """The request that creates a container, with the values of these secrets; raises ``ValueError``."""
    if not spec.inline_secrets and not spec.value_secrets:
        return create
    fill = filler(spec, kept)
    out = create | {key: fill(create[key]) for key in ("Cmd", "Entrypoint", "Env") if key in create}
    out["Labels"] = create["Labels"] | dict(zip(spec.labels, fill(list(spec.labels.values())), strict=True))
    if "Test" in create.get("Healthcheck", ()):
        out["Healthcheck"] = create["Healthcheck"] | {"Test": fill(create["Healthcheck"]["Test"])}
    return out


def filler(spec: ContainerSpec, kept: Mapping[str, bytes]) -> Callable[[Iterable[str]], list[str]]:
    """A function that puts the values of these secrets into words.  Both raise ``ValueError``."""
    wanted = [replace(secret, is_variable=False) for secret in spec.secrets if _is_inline(spec, secret)]
    texts: dict[str, str] = {}
    for secret, value in secrets.resolve(wanted, kept)[1]:
        if secret.target in spec.value_secrets:
            texts |= {f"{secret.target}.{key}": text for key, text in private_values.load(secret.name, value).items()}
        else:
            texts[secret.target] = _text(secret, value)
    added = 0

    def value_of(match: re.Match[str]) -> str:
        nonlocal added
        added += len(texts.get(match[1], ""))
        if added > EXPANDED_CHARS_MAX:
            raise ValueError(f"expanded_chars_max: inline secrets add more than {EXPANDED_CHARS_MAX} characters")
        return texts.get(match[1], match[0])

    return lambda words: [_PLACEHOLDER.sub(value_of, word) for word in words]


def _text(secret: secrets.Secret, value: bytes) -> str:
    try:
        return value.decode()
    except UnicodeDecodeError:
        raise ValueError(f"secret {secret.name} is not UTF-8 text, so it cannot have type=inline") from None
