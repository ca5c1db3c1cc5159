"""What callers of other hosts have to expect."""

from __future__ import annotations

from kernel.errors import ArgosyError, CodedError


class RemoteError(CodedError):
    """The other host's actor refused; ``code`` is stable, the text is for people."""


class LinkLostError(ArgosyError):
    """The link went down before the answer; whether the request was handled is unknown."""

    code = "link_lost"


class NoLinkError(LinkLostError):
    """There was no link, so the request was not sent."""
