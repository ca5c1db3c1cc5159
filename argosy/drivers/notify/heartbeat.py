"""Calls a heartbeat URL with GET, which Healthchecks and Uptime Kuma both accept."""

from __future__ import annotations

import requests

from argosy_core.rules.notify.port import Outcome

from .plugins import CONNECT_S, READ_S, known_cause

#: What Healthchecks answers, with the status 200, if it has no such check.
_UNKNOWN_CHECK = b"OK (not found)"
#: What Uptime Kuma answers, with the status 404, both for a paused monitor and for one that it does not have.
_INACTIVE_MONITOR = b"Monitor not found or not active"
#: The bytes of an error page that are searched for that.
_PAGE_BYTES = 200


def ping(url: str) -> Outcome:
    """Call the URL.  A redirect is a failure, because it usually leads to a login page that answers with 200."""
    headers = {"User-Agent": "Argosy", "Cache-Control": "no-cache"}
    try:
        with requests.get(
            url, headers=headers, timeout=(CONNECT_S, READ_S), allow_redirects=False, stream=True
        ) as reply:
            if reply.status_code == 404 and _INACTIVE_MONITOR in next(reply.iter_content(_PAGE_BYTES), b""):
                return Outcome("the monitor is paused or deleted; resume it, and use Uptime Kuma's maintenance instead")
            if not 200 <= reply.status_code < 300:
                hint = "; redirects are not followed" if reply.is_redirect else ""
                return Outcome(f"the server answered with HTTP status {reply.status_code}{hint}")
            if next(reply.iter_content(len(_UNKNOWN_CHECK)), b"") == _UNKNOWN_CHECK:
                return Outcome("the monitor has no check with this URL")
    except (OSError, ValueError) as error:  # Its text has the URL.
        return known_cause(repr(error)) or Outcome("the server has not confirmed the call")
    return Outcome()
