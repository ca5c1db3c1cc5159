"""The errors that callers tell apart, and what each means in HTTP, in gRPC and to a shell.

An error is known by its code.  Codes cross hosts and reach clients, so an existing one never changes its name.
Errors without a code are faults, or belong to one module.
"""

from __future__ import annotations

from enum import IntEnum
from typing import ClassVar, NamedTuple


class ExpectedError(Exception):
    """An error that Argosy raises on purpose and that its callers are prepared for, unlike a defect."""


class DeliveryError(ExpectedError):
    """A message was not accepted, or was not answered in time.

    It has a stable ``code``, but is no :class:`ArgosyError`, because the receiver has not refused anything.
    """

    code: ClassVar[str]  # In a compiled subclass, mypyc drops the value unless it is declared as a ClassVar too.


class ArgosyError(ExpectedError):
    """An expected refusal or failure: ``code`` is stable, the text is for people."""

    code = "failed"


class CodedError(ArgosyError):
    """An error whose code is given where it is raised."""

    def __init__(self, code: str, text: str) -> None:
        super().__init__(text)
        self.code = code


class BadRequest(ArgosyError):
    """The input is invalid; the message names what is accepted."""

    code = "bad_request"


class Missing(ArgosyError):
    """A named object does not exist."""

    code = "missing"


class Failed(ArgosyError):
    """It was tried and did not work."""

    code = "failed"


class EngineAway(Failed):
    """A machine's container engine is installed, but does not answer at the moment."""

    code = "engine_away"


class StillPulling(ArgosyError):
    """The pull of an image is making progress, and goes on; ask again."""

    code = "still_pulling"


class Grpc(IntEnum):
    """Status codes of gRPC."""

    OK = 0
    CANCELED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    ALREADY_EXISTS = 6
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    ABORTED = 10
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    DATA_LOSS = 15
    UNAUTHENTICATED = 16


class Exit(IntEnum):
    """Exit statuses of the command line."""

    FAILED = 1
    USAGE = 2
    UNREACHABLE = 3
    TIMED_OUT = 4


class Outcome(NamedTuple):
    """The HTTP, gRPC and exit status of a code."""

    http: int
    grpc: Grpc
    exit: Exit = Exit.FAILED


#: A code that is not listed here is ``OTHER``.
OTHER = Outcome(500, Grpc.UNKNOWN)
OUTCOMES = {
    # the request is wrong
    "bad_request": Outcome(400, Grpc.INVALID_ARGUMENT, Exit.USAGE),
    "unit_file": Outcome(400, Grpc.INVALID_ARGUMENT, Exit.USAGE),
    "too_large": Outcome(400, Grpc.INVALID_ARGUMENT, Exit.USAGE),
    "lock_group": Outcome(400, Grpc.INVALID_ARGUMENT, Exit.USAGE),
    "lock_machine": Outcome(400, Grpc.INVALID_ARGUMENT, Exit.USAGE),
    "lock_max": Outcome(400, Grpc.INVALID_ARGUMENT, Exit.USAGE),
    "lease_ttl": Outcome(400, Grpc.OUT_OF_RANGE, Exit.USAGE),
    "duplicate_key": Outcome(400, Grpc.INVALID_ARGUMENT),
    "too_many_operations": Outcome(400, Grpc.INVALID_ARGUMENT),
    "future_revision": Outcome(400, Grpc.OUT_OF_RANGE),
    # who asks may not do that
    "unknown_caller": Outcome(401, Grpc.UNAUTHENTICATED),
    "forbidden": Outcome(403, Grpc.PERMISSION_DENIED),
    "own_key": Outcome(403, Grpc.PERMISSION_DENIED),
    # what was named is not there
    "missing": Outcome(404, Grpc.NOT_FOUND),
    "key_not_found": Outcome(404, Grpc.INVALID_ARGUMENT),
    "lease_not_found": Outcome(404, Grpc.NOT_FOUND),
    "compacted": Outcome(410, Grpc.OUT_OF_RANGE),
    # not in this state
    "failed": Outcome(409, Grpc.FAILED_PRECONDITION),
    "lease_exists": Outcome(409, Grpc.FAILED_PRECONDITION),
    "not_caught_up": Outcome(409, Grpc.FAILED_PRECONDITION),
    "not_leader": Outcome(409, Grpc.FAILED_PRECONDITION),
    "reserved": Outcome(423, Grpc.FAILED_PRECONDITION),
    # too much
    "overloaded": Outcome(429, Grpc.RESOURCE_EXHAUSTED),
    "watches_max": Outcome(429, Grpc.RESOURCE_EXHAUSTED),
    "no_space": Outcome(507, Grpc.RESOURCE_EXHAUSTED),
    # not now
    "no_leader": Outcome(503, Grpc.UNAVAILABLE, Exit.UNREACHABLE),
    "link_lost": Outcome(503, Grpc.UNAVAILABLE, Exit.UNREACHABLE),
    "busy": Outcome(503, Grpc.UNAVAILABLE),
    "engine_away": Outcome(503, Grpc.UNAVAILABLE),
    "still_pulling": Outcome(503, Grpc.UNAVAILABLE, Exit.TIMED_OUT),
    "config_busy": Outcome(503, Grpc.UNAVAILABLE),
    "timeout": Outcome(503, Grpc.UNAVAILABLE, Exit.TIMED_OUT),
    "AskTimeout": Outcome(503, Grpc.UNAVAILABLE, Exit.TIMED_OUT),
    "ActorDeadError": Outcome(503, Grpc.UNAVAILABLE),  # the actor is being restarted
    "dead": Outcome(503, Grpc.UNAVAILABLE),  # the same on another host
    "corrupt": Outcome(500, Grpc.DATA_LOSS),
}


def code_of(error: BaseException) -> str:
    """The code of an error; of one that has none, the name of its class."""
    return error.code if isinstance(error, (ArgosyError, DeliveryError)) else type(error).__name__


def outcome_of(error: BaseException) -> Outcome:
    """What an error means outside."""
    return OUTCOMES.get(code_of(error), OTHER)
