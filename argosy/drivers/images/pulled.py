"""The images that Argosy has pulled into the machine's engine: see :class:`argosy_core.rules.images.port.EngineImages`.

A file lists them, so that an image which somebody else has loaded, built or pulled is never removed.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from argosy_core.rules.apps.rehearsals.data_formats import c_library, data_format
from argosy_core.rules.images import names
from argosy_core.rules.images.port import Account, EngineImages, LocalImage
from kernel.errors import Failed
from kernel.util.atomic_file import write_atomically

from ..containers.engine.client import CHANGE_S_MAX, QUERY_S_MAX, Engine, EngineUnavailable, Missing, Refused
from ..containers.engine.image_accounts import find_account
from ..containers.engine.settings import engine_run
from .endpoint import REPOSITORY
from .engine_disk import image_directory
from .space import Space, space_of
lazy from . import indexes

logger = logging.getLogger("argosy.images")

#: The engine's status for an image that a container uses.
_IN_USE = 409


class _Entry(msgspec.Struct, frozen=True):
    name: str  # canonical
    id: str


class PulledImages(EngineImages):
    """The list, in the file at ``path``.  Several threads may use it."""

    def __init__(self, engine: Engine, path: Path, labels: Mapping[str, str] | None = None) -> None:
        self._engine = engine
        self._labels = labels or {}  # by which a container that is left over is found and removed
        self._path = path
        self._lock = threading.Lock()
        self._root = ""  # the directory of the engine's images
        self._run: object = None  # the run of the engine that has named it

    # -- for pulls; these raise the errors of the engine -------------------------------------------

    def note(self, image: str, was_present: bool) -> None:
        """An image has been pulled.  If the engine had one of that name, it is Argosy's only if that one was.

        Its digest is listed too: a release may name it by that, and then needs no pull.
        """
        name = names.canonical(image)
        found = self._inspect(image)
        if found is not None and (not was_present or name in self.brought()):
            digests = [] if names.local_digest(name) else _of_repository(name, found.get("RepoDigests"))
            new = [_Entry(one, found["Id"]) for one in (name, *digests)]
            self._change(lambda entries: list(dict.fromkeys((*entries, *new))))

    def tag(self, image: str, name: str) -> None:
        """Let a tag stand for an image that was pulled by its digest."""
        was_present = self._inspect(name) is not None
        repository, tag, _ = names.split(name)
        self._engine.call(CHANGE_S_MAX, lambda client: client.tag(image, repository, tag or "latest", force=True))
        self.note(name, was_present)

    def rename(self, pulled: str, name: str) -> None:
        """Replace the name of an image that came from the endpoint, whose address differs for each pull."""
        repository, _, tag = name.rpartition(":")
        self._engine.call(CHANGE_S_MAX, lambda client: client.tag(pulled, repository, tag))
        self._remove(pulled)

    # -- the port ----------------------------------------------------------------------------------

    def brought(self) -> list[str]:
        return list(dict.fromkeys(entry.name for entry in self._entries()))

    def remove(self, name: str, kept: Collection[str]) -> bool:
        return _reported(lambda: self._remove_own(name, kept))

    def _remove_own(self, name: str, kept: Collection[str]) -> bool:
        """Engines remove an image's digest with its last tag, and the containerd store a tag with its digest."""
        found = self._inspect(name)
        if found is None or (entry := _Entry(name, found["Id"])) not in self._entries():
            return False
        tags, digests = (_of_repository(name, found.get(key)) for key in ("RepoTags", "RepoDigests"))
        if any(one in kept for one in digests) or ("@" in name and any("@" not in tag for tag in tags)):
            return False
        for left in found.get("RepoDigests") or ():  # if the host ended between a pull and the renaming
            if f"/{REPOSITORY}@" in left:
                self._remove(left)
        is_removed = self._remove(name)
        if is_removed:
            self._forget(entry)
        return is_removed

    def remove_replaced(self) -> None:
        _reported(self._remove_replaced)

    def _remove_replaced(self) -> None:
        entries = self._entries()
        current = {entry.name: (self._inspect(entry.name) or {}).get("Id") for entry in entries}
        for entry in entries:
            if current[entry.name] != entry.id:
                found = self._inspect(entry.id)
                has_other_name = found is not None and (found.get("RepoTags") or entry.id in current.values())
                if found is None or has_other_name or self._remove(entry.id):
                    self._forget(entry)

    def is_short_of_space(self, needed: int = 0) -> bool:
        space = self.space()
        return space is not None and (space.shortage + needed > 0 or space.lacks_inodes)

    def is_crowded(self) -> bool:
        space = self.space()
        return space is not None and space.is_crowded

    def space(self) -> Space | None:
        """The space on the engine's disk, if this host can see it."""
        if not self._engine.base_url.startswith("unix://"):
            return None
        run = engine_run(self._engine.base_url.removeprefix("unix://"))
        if run != self._run:
            self._root = _reported(
                lambda: self._engine.call(QUERY_S_MAX, lambda client: image_directory(client.info()))
            )
            self._run = run
        try:
            return space_of(Path(self._root))
        except OSError:  # the host's user may not look there
            return None

    def find(self, image: str) -> LocalImage | None:
        found = _reported(lambda: self._inspect(image))
        if found is None:
            return None
        known = _of_repository(image, found.get("RepoDigests"))
        digest = names.split(min(known))[2] if known else ""
        was_pulled = _Entry(names.canonical(image), found["Id"]) in self._entries()
        config = found.get("Config") or {}
        volumes = tuple(config.get("Volumes") or ())
        variables = config.get("Env") or ()
        check = (config.get("Healthcheck") or {}).get("Test") or ["NONE"]
        return LocalImage(
            digest,
            digest != found["Id"] or was_pulled,
            volumes,
            data_format(variables),
            c_library(variables),
            has_health_check=check[0] != "NONE",
        )

    def account(self, image: str, user: str) -> Account | None:
        return _reported(lambda: find_account(self._engine, image, user, self._labels))

    def registry_digest(self, image: str, login: dict[str, str] | None) -> str:
        return self.find_in_registry(image, login).digest

    def find_in_registry(self, image: str, login: dict[str, str] | None) -> LocalImage:
        def ask(client: Any) -> LocalImage:
            found = client.inspect_distribution(image, login or {})
            platforms = (f"{entry.get('os')}/{entry.get('architecture')}" for entry in found.get("Platforms") or ())
            known = sorted(set(platforms) - {"unknown/unknown"})  # that stands for an attestation
            return LocalImage(str(found["Descriptor"]["digest"]), platforms=tuple(known))

        return _reported(lambda: self._engine.call(QUERY_S_MAX, ask))

    def platforms(self, image: str, login: dict[str, str] | None) -> dict[str, str]:
        info = _reported(lambda: self._engine.call(QUERY_S_MAX, lambda client: client.info()))
        return indexes.platforms_of(image, login, msgspec.convert(info, indexes.EngineSettings))

    # -- the engine and the file -------------------------------------------------------------------

    def _inspect(self, image: str) -> dict[str, Any] | None:
        try:
            return dict(self._engine.call(QUERY_S_MAX, lambda client: client.inspect_image(image)))
        except Missing:
            return None

    def _remove(self, image: str) -> bool:
        try:
            with suppress(Missing):
                self._engine.call(CHANGE_S_MAX, lambda client: client.remove_image(image))
        except Refused as error:
            if error.status != _IN_USE:
                raise
            return False
        return True

    def _entries(self) -> list[_Entry]:
        try:
            return msgspec.json.decode(self._path.read_bytes(), type=list[_Entry])
        except FileNotFoundError, msgspec.DecodeError:
            return []

    def _forget(self, entry: _Entry) -> None:
        self._change(lambda entries: [other for other in entries if other != entry])

    def _change(self, change: Callable[[list[_Entry]], list[_Entry]]) -> None:
        """Rewrite the list.  A full disk must prevent neither a start nor the removal of an image."""
        with self._lock:
            try:
                before = self._entries()
                if (after := change(before)) != before:
                    self._path.parent.mkdir(mode=0o700, exist_ok=True)
                    write_atomically(self._path, msgspec.json.encode(after), sync=True)
            except OSError as error:
                logger.warning("the list of pulled images cannot be written: %s", error)


def _of_repository(image: str, others: list[str] | None) -> list[str]:
    """Those of the names that have the repository of ``image``, in their canonical form."""
    return [names.canonical(other) for other in others or () if names.split(other)[0] == names.split(image)[0]]


def _reported[T](work: Callable[[], T]) -> T:
    try:
        return work()
    except (Refused, EngineUnavailable) as error:
        raise Failed(str(error)) from None
