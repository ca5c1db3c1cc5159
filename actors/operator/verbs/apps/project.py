"""The verb with which a command finds the application of the project in its folder."""

from __future__ import annotations

from msgspec import Struct

from argosy_core.rules.apps.records import Checkout

from ...arguments import Arguments
from ...verb import Verb


class FindArguments(Arguments, frozen=True):
    """``name`` may be any word. With ``checkout``, it is the name that a deployment of that project would choose."""

    name: str
    checkout: Checkout | None = None
    #: Whether the relatives include removed applications, and list their volumes.
    with_data: bool = False
    #: Where the project may have been before Git tracked it. What was deployed from there is a relative, too.
    earlier_places: tuple[str, ...] = ()


class Relative(Struct, frozen=True):
    """An application that was deployed from a checkout's project."""

    name: str
    #: The name that the project stated then. It is empty if there was none, and None if that is unknown.
    stated_name: str | None = None
    has_previews: bool = False
    is_removed: bool = False
    volumes: list[str] = []
    #: Those of its live release.
    services: list[str] = []


class Found(Struct, frozen=True):
    """What a cluster knows of a name and a checkout."""

    #: Whether an application or a clone has that name.
    exists: bool
    #: The applications that were deployed from the checkout's project.
    deployed: list[str] = []
    #: The services of all of these, and of their previews.
    services: list[str] = []
    #: More about the applications in ``deployed``.
    relatives: list[Relative] = []
    #: Whether the name is that of an application which has never had a live release.
    lacks_release: bool = False
    #: The same services by the names in their files.
    service_names: list[str] = []


FIND = Verb("app.find", FindArguments).answering(Found)
