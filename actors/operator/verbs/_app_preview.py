"""Verbs about previews.  A preview is a clone, so the verbs about clones and applications work on it too."""

from __future__ import annotations

from typing import ClassVar

from msgspec import Struct

from fleet.apps.clones.records import CloneRecord, PreviewSettings

from ..verb import Verb
from .app import AppArguments


class PreviewsArguments(AppArguments, frozen=True):
    """A command about the previews of the application ``name``."""

    concerns_only_previews: ClassVar[bool] = True


class PreviewArguments(PreviewsArguments, frozen=True):
    """A command about one of them."""

    preview: str


class RemoveArguments(PreviewArguments, frozen=True):
    """``within``: seconds to wait until it is gone."""

    within: float = 60.0
    no_block: bool = False


class SettingsArguments(AppArguments, frozen=True):
    """What is None stays as it is.  An empty ``route`` turns previews off.  ``ttl`` is in seconds."""

    route: str | None = None
    limit: int | None = None
    ttl: float | None = None


class PreviewRow(Struct, frozen=True):
    """A preview.  ``app`` is its name as an application, and ``state`` its state as one."""

    preview: str
    app: str
    url: str
    state: str
    who: str
    expires: float


class Previews(Struct, frozen=True):
    """The previews of an application, and their settings, which are None while previews are off."""

    settings: PreviewSettings | None
    previews: list[PreviewRow]
    warnings: list[str] = []


class Opened(Struct, frozen=True):
    """A preview's clone.  If that is not live, an earlier one is still being removed, and the caller asks again."""

    app: str
    url: str
    record: CloneRecord
    is_new: bool


LIST = Verb("app.previews", PreviewsArguments).answering(Previews)
CONFIGURE = Verb("app.configure-previews", SettingsArguments).answering(Previews)
#: Records the clone of a preview if there is none, and otherwise renews its lifetime.
OPEN = Verb("app.open-preview", PreviewArguments).answering(Opened)
#: Answers whether there was one.
REMOVE = Verb("app.remove-preview", RemoveArguments).answering(bool)
#: Removes one preview to make room for a rehearsal of ``name``, and answers whether there was one.
EVICT = Verb("app.evict-preview", AppArguments).answering(bool)
