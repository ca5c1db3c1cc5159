"""Verbs about container images.  A push is ``image.begin``, ``image.write``, ``image.copy`` and ``image.push``."""

from __future__ import annotations

from enum import Enum
from typing import Annotated

from msgspec import Meta, Struct

from argosy_core.rules.images import names
from argosy_core.rules.images.manifest import LAYERS_MAX, Blobs, Digest
lazy from argosy_core.rules.images.port import Account

from ..arguments import Arguments
from ..verb import Verb, optional
lazy from ...blobs.pieces import Piece

#: The most images that one command asks about.
NAMES_MAX = 2_000
Text = Annotated[str, Meta(max_length=1_000)]


class ApplicationArguments(Arguments, frozen=True):
    """``application``: the command concerns only this one."""

    application: str = ""

    def named_application(self) -> str:
        """The application whose operators may send the command."""
        return self.application


class TagArguments(Arguments, frozen=True):
    """``name``: the tag of an image in the cluster."""

    name: Text

    def named_application(self) -> str:
        """The application whose operators may send the command."""
        return names.application_of(self.name)


class LayersArguments(TagArguments, frozen=True):
    """``digests``: those of the layers of an image that is about to be pushed."""

    digests: Annotated[list[Digest], Meta(max_length=LAYERS_MAX)]


class BeginArguments(TagArguments, frozen=True):
    """``platform``: as in ``linux/amd64``."""

    manifest: bytes
    platform: Text


class Begun(Struct, frozen=True):
    """The answer to ``image.begin``."""

    ticket: str
    machines: list[str]  # the ids of those that will keep the image
    missing: list[str]  # the blobs that the client must send
    warnings: list[str]
    window: int = 1  # the pieces that the client may send before the first of them is answered


class WriteArguments(TagArguments, frozen=True):
    """A piece for the first machine of a push."""

    ticket: str
    machine: str
    piece: Piece


class PushArguments(BeginArguments, frozen=True):
    """``ticket`` and ``machines``: of :class:`Begun`.  ``source``: the image's id in the client's engine."""

    ticket: str
    machines: Annotated[list[str], Meta(min_length=1, max_length=2)]
    source: Text = ""


class Pushed(Struct, frozen=True):
    """An image in the cluster."""

    name: str
    digest: str
    size: int
    machines: list[str]  # the names of the live ones that keep it
    source: str
    lacks_copies: bool = False


class PruneArguments(Arguments, frozen=True):
    """``dry_run``: only list the pushed images that would be removed."""

    dry_run: bool = False


class Pull(Enum):
    """When the registry is asked for the digest of a tag."""

    ALWAYS = "always"
    MISSING = "missing"  # if no digest is known
    NEVER = "never"


class Wanted(Struct, frozen=True):
    """The image of a unit."""

    unit: str
    image: Text
    pull: Pull = Pull.MISSING


class ResolveArguments(ApplicationArguments, frozen=True):
    """Find the digests of images."""

    wanted: Annotated[list[Wanted], Meta(max_length=NAMES_MAX)] = []


class Resolved(Struct, frozen=True):
    """An image, with a digest if one is known.  ``reason``: why none was found now."""

    image: str
    reason: str = ""


class Resolution(Struct, frozen=True):
    """The answer to ``image.resolve``."""

    images: list[Resolved]
    architectures: list[str]  # of the machines
    #: The platforms of those images of the application that have only one, as built images do.
    deployed_platforms: list[str] = []


class VolumesArguments(ApplicationArguments, frozen=True, kw_only=True):
    """Find the volumes that the image of some units declares."""

    image: Annotated[str, Meta(pattern=r"^[\w./:@\[\]-]{1,1000}\Z")]
    units: Annotated[list[str], Meta(max_length=NAMES_MAX)] = []
    may_pull: bool = True
    platform: Annotated[str, Meta(pattern=r"^[\w./-]{0,100}\Z")] = ""
    #: Also find the ids of this ``USER[:GROUP]``, or of the image's own if it is empty.
    user: Annotated[str, Meta(pattern=r"^[\w.:-]{0,200}\Z")] | None = None


class Declared(Struct, frozen=True):
    """The answer to ``image.volumes``."""

    paths: list[str] = []
    pulled_by: str = ""  # the machine that is still pulling the image: ask again
    reason: str = ""  # why the image cannot be examined,
    deployed: dict[str, list[str]] = {}  # and then by unit, the mount points of its movable volumes
    data_format: dict[str, str] = {}  # see ``LocalImage``
    c_library: str = ""
    has_health_check: bool = False
    is_advancing: bool = False  # the pull of ``pulled_by`` makes progress
    account: Account | None = None  # of the user that was asked for


class NamesArguments(Arguments, frozen=True):
    """Images by their names in an engine.  ``recent``: only so many of the newest releases and versions use theirs."""

    images: Annotated[list[Text], Meta(max_length=NAMES_MAX)]
    recent: Annotated[int, Meta(ge=0)] = 0


class ClaimArguments(Arguments, frozen=True):
    """The blobs of an image, and the ticket of its push."""

    blobs: Blobs
    ticket: str = ""


class CleanArguments(Arguments, frozen=True):
    """See ``actors.images.messages.Clean``."""

    everything: bool = False
    needed: int = 0


class FindArguments(Arguments, frozen=True):
    """Find an image's digest in a machine's engine, or through it in the registry."""

    image: str
    in_registry: bool = False
    user: str | None = None  # see ``VolumesArguments``


class StockArguments(Arguments, frozen=True):
    """Images by their names in unit files, and the bytes that another one would take.

    ``spares``, if given, are those of them that the machine may remove when its disk is short of space.
    """

    images: list[str]
    spares: list[str] | None = None
    needed: int | None = None


class Stock(Struct, frozen=True):
    """The bytes of those images that a machine has, and whether its disk would be short of space with another."""

    sizes: dict[str, int] = {}
    is_short: bool = False


SHOW = Verb("image.show", TagArguments).answering(optional(Pushed))
LAYERS = Verb("image.layers", LayersArguments).answering(dict[str, int])
BEGIN = Verb("image.begin", BeginArguments).answering(Begun)
WRITE = Verb("image.write", WriteArguments).answering(type(None))
COPY = Verb("image.copy", PushArguments).answering(bool)
PUSH = Verb("image.push", PushArguments).answering(Pushed)
LIST = Verb("image.list", ApplicationArguments)
PRUNE = Verb("image.prune", PruneArguments)
RESOLVE = Verb("image.resolve", ResolveArguments).answering(Resolution)
VOLUMES = Verb("image.volumes", VolumesArguments).answering(Declared)
UNUSED = Verb("image.unused", NamesArguments)
SURVEY_HERE = Verb("host.survey-image", ClaimArguments)
CLAIM_HERE = Verb("host.claim-image", ClaimArguments)
GATHER_HERE = Verb("host.gather-image", ClaimArguments)
RELEASE_HERE = Verb("host.release-image", ClaimArguments)
CLEAN_HERE = Verb("host.clean-images", CleanArguments)
FIND_HERE = Verb("host.find-image", FindArguments)
STOCK_HERE = Verb("host.image-stock", StockArguments).answering(Stock)
PLATFORMS_HERE = Verb("host.image-platforms", FindArguments)
