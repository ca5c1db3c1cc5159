"""Calls a heartbeat URL with GET, which Healthchecks and Uptime Kuma both accept."""

from __future__ import annotations

import requests

from fleet.notify.port import Outcome

from .plugins import CONNECT_S, READ_S, known_cause

#: What Healthchecks answers, with the status 200, if it has no such check.
_UNKNOWN_CHECK = b"OK (not found)"


def ping(url: str) -> Outcome:
    """Call the URL.  A redirect is a failure, because it usually leads to a login page that answers with 200."""
    headers = {"User-Agent": "Argosy", "Cache-Control": "no-cache"}
    try:
        with requests.get(
            url, headers=headers, timeout=(CONNECT_S, READ_S), allow_redirects=False, stream=True
        ) as reply:
            if not 200 <= reply.status_code < 300:
                hint = "; redirects are not followed" if reply.is_redirect else ""
                return Outcome(f"the server answered with HTTP status {reply.status_code}{hint}")
            if next(reply.iter_content(len(_UNKNOWN_CHECK)), b"") == _UNKNOWN_CHECK:
                return Outcome("the monitor has no check with this URL")
    except (OSError, ValueError) as error:  # Its text has the URL.
        return known_cause(repr(error)) or Outcome("the server has not confirmed the call")
    return Outcome()
