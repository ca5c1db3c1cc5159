"""Reads the accounts of an image in a machine's engine.  Everything here blocks."""

from __future__ import annotations

import io
import tarfile
from collections.abc import Mapping
from contextlib import suppress

from argosy_core.rules.container.accounts import ACCOUNTS_BYTES_MAX, account_of, is_root
from argosy_core.rules.images.port import Account

from .client import QUERY_S_MAX, Engine


def find_account(engine: Engine, image: str, user: str, labels: Mapping[str, str]) -> Account | None:
    """The ids of a user, by default of the image's own.  A container that never starts shows the image's files."""
    found = engine.call(QUERY_S_MAX, lambda client: client.inspect_image(image))
    is_described = (found.get("RootFS") or {}).get("Layers")  # The containerd store may describe nothing.
    if is_described and is_root(user or (found.get("Config") or {}).get("User") or ""):
        return Account(0, 0)
    body = {"Image": image, "Entrypoint": ["none"], "User": user, "Labels": dict(labels), "NetworkDisabled": True}
    probe = engine.create(body, "")
    try:
        return account_of(engine.user_and_mounts(probe)[0], lambda path: read_text(engine, probe, path))
    finally:
        engine.remove(probe, force=True)


def read_text(engine: Engine, container: str, path: str) -> str:
    """A plain file of a container; empty if it has none."""
    data = engine.archive(container, path, ACCOUNTS_BYTES_MAX)
    with suppress(tarfile.TarError), tarfile.open(fileobj=io.BytesIO(data), mode="r:") as archive:
        entry = archive.next()
        if entry is not None and entry.isfile() and (file := archive.extractfile(entry)) is not None:
            return file.read(ACCOUNTS_BYTES_MAX).decode("utf-8", "replace")
    return ""
