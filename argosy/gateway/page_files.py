"""The files of the web page, which a host's open port and ``argosy console`` both serve."""

from __future__ import annotations

import hashlib
import re
from functools import lru_cache
from pathlib import Path

from .http.request import Request

FOLDER = Path(__file__).with_name("page")
#: Nothing from elsewhere, nothing inline, and nothing for other sites to frame, embed or keep a handle on.
HEADERS = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    "connect-src 'self'; worker-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    "Cross-Origin-Resource-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "same-origin",
    "Cache-Control": "no-cache",
}
_TYPES = {
    ".html": "text/html; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
}
_ASSET = re.compile(r"/ui/((?:[\w-]{1,60}/){0,3}[\w-]{1,60}\.(?:css|js|svg))", re.ASCII)


def find(path: str, start_page: str) -> Path | None:
    """The file of the page at a URL's path; ``start_page`` is the one at ``/``."""
    if path == "/":
        return FOLDER / start_page
    found = _ASSET.fullmatch(path)
    return FOLDER / found[1] if found and (FOLDER / found[1]).is_file() else None


def serve(request: Request, file: Path, headers: dict[str, str]) -> None:
    """Answer with a file, or with 304 if the browser has it."""
    body, tag = _read(file, file.stat().st_mtime_ns)
    if request.header("if-none-match") == tag:
        request.answer(304, b"", "", {**headers, "ETag": tag})
    else:
        request.answer(200, body, _TYPES[file.suffix], {**headers, "ETag": tag})


@lru_cache(128)
def _read(file: Path, _modified_ns: int) -> tuple[bytes, str]:
    body = file.read_bytes()
    return body, f'"{hashlib.sha256(body).hexdigest()[:32]}"'
