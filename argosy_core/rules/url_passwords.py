"""Keeps the passwords of URLs out of messages.  Pure.

A password may contain characters that end that part of a URL, so a URL parser would find only a piece of it.
"""

from __future__ import annotations

import re

_IN_ADDRESS = re.compile(r"(?:(?:[a-z0-9]+:){1,2}//|rest:|s3:)[^/:@\s]*:(?!//)(.*)@", re.DOTALL)
_IN_TEXT = re.compile(r"(?<=://)(?:[^/\s:@]*:[^\n]*|[^/\s]*)@")
#: Shorter pieces of a password are replaced only between quotes, or they would garble the message.
_PIECE_CHARS_MIN = 4


def password_in(address: str) -> str:
    """What may be the password in an address; empty if it has none."""
    return found[1] if (found := _IN_ADDRESS.match(address)) else ""


def without_credentials(text: str) -> str:
    """A text without the user names and passwords of its URLs."""
    return _IN_TEXT.sub("***@", text)


def scrubbed(text: str, address: str) -> str:
    """As :func:`without_credentials`, for a text about this address, which may quote pieces of the password."""
    if password := password_in(address):
        text = text.replace(f":{password}@", ":***@")
        is_split = re.search(r"[/?#%\s]", password)  # otherwise it is quoted only as a part of the address
        for piece in filter(None, (password, *re.split(r"[/?#@:]", password)) if is_split else ()):
            text = text.replace(piece, "***") if len(piece) >= _PIECE_CHARS_MIN else text
            text = re.sub(rf"(?<=:){re.escape(piece)}(?=[\"/:])", "***", text)
    return without_credentials(text)


def without_password(text: str) -> str:
    """Remove the credentials from the URLs in a string."""
    return scrubbed(text, text)
