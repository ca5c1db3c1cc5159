"""Verbs about previews.  A preview is a clone, so the verbs about clones and applications work on it too."""

from __future__ import annotations

from typing import ClassVar

from msgspec import Struct

from argosy_core.rules.apps.clones.records import CloneRecord, PreviewSettings

from ...arguments import UnitFile
from ...verb import Verb
from .app import AppArguments


class PreviewsArguments(AppArguments, frozen=True):
    """A command about the previews of the application ``name``."""

    concerns_only_previews: ClassVar[bool] = True


class PreviewArguments(PreviewsArguments, frozen=True):
    """A command about one of them."""

    preview: str


class Branch(Struct, frozen=True):
    """What a client will deploy onto a preview, with production's names."""

    files: list[UnitFile]
    #: The secrets whose values the client has.
    secrets: list[str] = []
    #: The subjects of the stored choices that its options replace or remove.
    changed_choices: list[str] = []


class OpenArguments(PreviewArguments, frozen=True):
    """``within``: seconds for which the answer is held back while an operation keeps the preview waiting."""

    within: float = 0.0
    #: It is checked before a new preview is made.
    branch: Branch | None = None


class EvictArguments(AppArguments, frozen=True):
    """``clone``: the preview's name as an application."""

    clone: str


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
    """A preview's clone.  If it cannot be made yet, ``awaited`` names the operation, and the caller asks again."""

    app: str
    url: str = ""
    record: CloneRecord | None = None
    is_new: bool = False
    awaited: str = ""


LIST = Verb("app.previews", PreviewsArguments).answering(Previews)
CONFIGURE = Verb("app.configure-previews", SettingsArguments).answering(Previews)
#: Records the clone of a preview if there is none, and otherwise renews its lifetime.
OPEN = Verb("app.open-preview", OpenArguments).answering(Opened)
#: Answers whether there was one.
REMOVE = Verb("app.remove-preview", RemoveArguments).answering(bool)
#: Removes a preview to make room for a rehearsal of ``name``, and answers whether it is gone.
EVICT = Verb("app.evict-preview", EvictArguments).answering(bool)
