"""The logins of one registry: one for all its images, and others for the images below a path.  Pure.

They share one secret, so that a container's start reads no more than it would for a single login.
"""

from __future__ import annotations

import json
import re

from ..unitfile import secrets
from . import names

#: The most logins of one registry.
LOGINS_MAX = 100
_PATH = re.compile(r"[a-z0-9][a-z0-9._-]*(/[a-z0-9][a-z0-9._-]*)*")

Login = dict[str, str]  # username and password


def split(target: str) -> tuple[str, str]:
    """The registry and the path of ``HOST[/PATH]``; raises ``ValueError``."""
    registry, slash, path = target.partition("/")
    secrets.login_of(registry)
    if slash and (len(path) > names.NAME_CHARS_MAX or not _PATH.fullmatch(path)):
        raise ValueError(
            f"registry {target!r}: expected HOST or HOST:PORT, optionally with a path prefix, as in HOST/team"
        )
    return registry, path


def load(value: bytes | None) -> dict[str, Login]:
    """The logins in a secret by path, which is empty for the whole registry."""
    stored = json.loads(value) if value else {}
    paths: dict[str, Login] = stored.pop("paths", {})
    return {"": stored, **paths} if stored else paths


def dump(logins: dict[str, Login]) -> bytes:
    """The reverse of :func:`load`.  Without paths, earlier versions read it."""
    paths = {path: login for path, login in logins.items() if path}
    return json.dumps({**logins.get("", {}), **({"paths": paths} if paths else {})}, sort_keys=True).encode()


def for_image(image: str, value: bytes | None) -> Login | None:
    """The login with the longest path that an image is below; ``value``: the secret of its registry."""
    if value is None:
        return None
    registry = secrets.registry_of(image)
    repository = names.split(image)[0]
    path = repository.removeprefix(f"{registry}/")
    path = f"library/{path}" if registry == secrets.DEFAULT_REGISTRY and "/" not in path else path
    logins = load(value)
    fitting = [one for one in logins if not one or f"{path}/".startswith(f"{one}/")]
    return logins[max(fitting, key=len)] if fitting else None
