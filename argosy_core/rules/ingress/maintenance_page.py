"""What the routes of an application answer while it is in maintenance."""

from __future__ import annotations

from ..records import Record

#: The most bytes of a page.  HAProxy must fit the whole response into one buffer.
PAGE_BYTES_MAX = 16 * 1024
#: The default and the greatest value of ``Retry-After``, in seconds.
RETRY_AFTER_S = 60
RETRY_AFTER_S_MAX = 86400
DEFAULT_HTML = """\
<!DOCTYPE html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Down for maintenance</title>
<body style="font-family: sans-serif; max-width: 32em; margin: 4em auto; padding: 0 1em">
<h1>Down for maintenance</h1>
<p>This site is temporarily unavailable. Please try again in a few minutes.</p>
</body>
</html>
"""


class MaintenancePage(Record, frozen=True, omit_defaults=True):
    """The body of the response, which is :data:`DEFAULT_HTML` if ``html`` is empty, and its ``Retry-After``."""

    html: str = ""
    retry_after_s: int = RETRY_AFTER_S


def problem_of(page: MaintenancePage) -> str:
    """Return why a page cannot be served, or an empty string."""
    if len(page.html.encode()) > PAGE_BYTES_MAX:
        return f"page_bytes_max: a maintenance page has at most {PAGE_BYTES_MAX // 1024} KiB; link to images elsewhere"
    if "\0" in page.html:
        return "the maintenance page contains a NUL character; expected HTML in UTF-8"
    if not 1 <= page.retry_after_s <= RETRY_AFTER_S_MAX:
        return "--retry-after: expected a time span from 1s to 1d"
    return ""
