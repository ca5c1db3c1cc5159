"""The invisible bytes that a file may have around the password of backups.  Pure.

restic drops them from a password file, and so does ``secret set``.  Up to version 0.11.0 they became part of the
password, so a repository may still need them.
"""

from __future__ import annotations

import codecs
import unicodedata

#: Among a repository's variables: no other spelling of the password is tried.
EXACT = "ARGOSY_RESTIC_EXACT_PASSWORD"
_MARK = "\N{ZERO WIDTH NO-BREAK SPACE}"
#: What Go counts as white space.  Python also counts four separators.
_SPACE = "".join(one for one in map(chr, range(0x3001)) if one.isspace() and not "\x1c" <= one <= "\x1f")
_NAMES = {_MARK: "a byte order mark", "\r": "a carriage return", "\n": "a line feed", "\t": "a tab", " ": "a space"}


def as_used(secret: bytes) -> str:
    """Return the password that restic gets for a stored secret."""
    return secret.decode(errors="replace").rstrip("\n")


def visible(password: str) -> str:
    """Return what restic would read from a file with this text."""
    return password.removeprefix(_MARK).strip(_SPACE)


def spellings(password: str) -> list[str]:
    """Return the passwords to try: this one, its visible part, and what common editors add to that."""
    seen = visible(password)
    return list(dict.fromkeys([password, seen, f"{seen}\r", f"{_MARK}{seen}\r", _MARK + seen, f"{seen} "]))


def cleaned(secret: bytes) -> bytes:
    """Return the secret to store for a password file.

    Raises ``UnicodeError`` if it is not text, and another ``ValueError`` if a repository that was made with that file
    would then no longer open.
    """
    is_wide = secret.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    text = secret.decode("utf-16" if is_wide else "utf-8")
    if "\0" in text:
        raise UnicodeError("it has a null character")
    if is_wide:
        return visible(text).encode()
    password = as_used(secret)
    seen = visible(password)
    if seen == password:
        return secret
    if not seen or password not in spellings(seen):
        raise ValueError(f"it has invisible characters at its beginning or end ({about_invisible(password)})")
    return seen.encode()


def around(password: str) -> tuple[str, str]:
    """Return the invisible characters before and after a password."""
    seen = visible(password)
    before, _, after = password.partition(seen) if seen else ("", "", password)
    return before, after


def about_invisible(password: str) -> str:
    """Name those characters; empty if there are none."""
    names = (_NAMES.get(one) or unicodedata.name(one, f"U+{ord(one):04X}") for one in "".join(around(password)))
    return ", ".join(dict.fromkeys(names))
