"""Verbs about the services of an application, by their own names, and about sessions in their containers."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

from argosy_core.rules.sessions import Channel, CopyAction, Execute, Port, RunOptions, Text, Texts

from ...arguments import SentAgo, UnitArguments
from ...verb import Verb
from ..rows import UnitRow
from .app import AppArguments, WaitArguments

Grace = Annotated[int, Meta(ge=0, le=86_400)]


class ServiceArguments(AppArguments, frozen=True):
    """A command about one service."""

    service: str


class ServicesArguments(WaitArguments, frozen=True):
    """A command about some services; about all if it names none."""

    services: Texts = ()


class StartArguments(ServicesArguments, frozen=True):
    """``awaits_starts``: wait for longer than ``within``, for as long as the services make progress."""

    awaits_starts: bool = False
    sent_s_ago: SentAgo = 0.0


class RestartArguments(ServicesArguments, frozen=True):
    """With ``stop_first``, no old container runs beside its successor.

    ``awaits_starts``: wait for longer than ``within``, for as long as the restart makes progress.
    """

    stop_first: bool = False
    awaits_starts: bool = False
    sent_s_ago: SentAgo = 0.0


class StopArguments(ServicesArguments, frozen=True):
    """``grace``: seconds before their containers are killed, instead of their own."""

    grace: Grace | None = None


class GraceArguments(UnitArguments, frozen=True):
    """The same for a unit on the host that gets the command, if its stop begins ``within`` seconds."""

    grace: Grace
    within: float


class ScaleArguments(WaitArguments, frozen=True):
    """The number of replicas, by service."""

    replicas: dict[str, int] = {}


class Replica(Struct, frozen=True):
    """A running instance of a service, and the id of its machine."""

    index: int
    unit: str
    machine: str
    address: str = ""  # of that machine


class RunArguments(ServiceArguments, frozen=True):
    """``within``: seconds to wait for the services that it depends on."""

    options: RunOptions = RunOptions()
    no_deps: bool = False
    within: float = 60.0


class OneOff(Struct, frozen=True):
    """A one-off container; ``revision`` tells it from a later one of the same name."""

    unit: str
    revision: int
    notes: list[str]


class OneOffArguments(AppArguments, frozen=True):
    """As in :class:`OneOff`."""

    unit: str
    revision: int


class Whereabouts(Struct, frozen=True):
    """The id of the machine that is starting a one-off container, or why none is."""

    machine: str
    reason: str = ""


class SessionArguments(UnitArguments, frozen=True):
    """Opens a session on the machine with this id; the answer is its name for ``unit.exchange``."""

    on: str


class AttachArguments(SessionArguments, frozen=True):
    """``size``: rows and columns of a terminal, None for pipes."""

    size: tuple[int, int] | None = None


class ExecArguments(AttachArguments, frozen=True):
    """A command and its options."""

    argv: Texts = ()
    options: Execute = Execute()


class CopyArguments(SessionArguments, frozen=True):
    """See :class:`~argosy_core.rules.sessions.Copy`."""

    action: CopyAction
    path: Text
    follows_link: bool = False


class ForwardArguments(SessionArguments, frozen=True):
    """One connection."""

    port: Port


class OpenArguments(UnitArguments, frozen=True):
    """A session of any kind on the host that gets the command."""

    request: Execute | Channel
    argv: Texts = ()
    size: tuple[int, int] | None = None


class Scaled(Struct):
    """The replicas of the services that were named."""

    instances: list[UnitRow]
    warnings: list[str]


REPLICAS = Verb("app.replicas", ServiceArguments).answering(list[Replica])
STOP = Verb("app.stop", StopArguments).answering(list[UnitRow])
GRACE_HERE = Verb("host.stop-grace", GraceArguments)
START = Verb("app.start", StartArguments).answering(list[UnitRow])
SCALE = Verb("app.scale", ScaleArguments).answering(Scaled)
RUN = Verb("app.run", RunArguments).answering(OneOff)
AWAIT_RUN = Verb("app.await-run", OneOffArguments).answering(Whereabouts)
END_RUN = Verb("app.end-run", OneOffArguments).answering(bool)
ATTACH = Verb("app.attach", AttachArguments).answering(str)
EXEC = Verb("app.exec", ExecArguments).answering(str)
COPY = Verb("app.cp", CopyArguments).answering(str)
FORWARD = Verb("app.forward", ForwardArguments).answering(str)
OPEN_HERE = Verb("host.open", OpenArguments)
RESTART = Verb("app.restart-services", RestartArguments).answering(list[UnitRow])
