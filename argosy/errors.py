"""What the calls of a cluster raise."""

from __future__ import annotations

from kernel.errors import OTHER, OUTCOMES, CodedError, Exit


class Error(CodedError):
    """A call was refused or has failed; ``code`` is stable, the text is for people."""


class Invalid(Error):
    """An argument or a file is invalid."""


class Forbidden(Error):
    """The caller's role does not allow the call."""


class NotFound(Error):
    """The application, unit or machine does not exist."""


class Unavailable(Error):
    """No host can serve the call.  A change that was sent may have taken effect."""


class Timeout(Error):
    """There was no answer in time.  A change may still take effect."""


_BY_HTTP: dict[int, type[Error]] = {400: Invalid, 401: Forbidden, 403: Forbidden, 404: NotFound, 503: Unavailable}
_EXIT_CODES: dict[int, str] = {Exit.USAGE: "bad_request", Exit.UNREACHABLE: "link_lost", Exit.TIMED_OUT: "timeout"}


def of_code(code: str, text: str) -> Error:
    """The error for a host's refusal."""
    outcome = OUTCOMES.get(code, OTHER)
    return (Timeout if outcome.exit is Exit.TIMED_OUT else _BY_HTTP.get(outcome.http, Error))(code, text)


def of_exit(status: int, text: str) -> Error:
    """The error for a command's exit status."""
    return of_code(_EXIT_CODES.get(status, "failed"), text)
