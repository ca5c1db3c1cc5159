"""The nsswitch.conf(5) of a unit's processes.  nss-resolve(8) would answer for them without reading resolv.conf."""

from __future__ import annotations

import re

#: The file's name in /etc, and beside the units' resolv.conf.
NSSWITCH = "nsswitch.conf"
_HOSTS = re.compile(r"^[ \t]*hosts[ \t]*:([^#\n]*)", re.MULTILINE)
_SOURCE = re.compile(r"(\w+)(\s*\[[^\]]*\])?")


def without_resolved(text: str) -> str:
    """A machine's file with ``files`` and ``dns`` in place of ``resolve``; unchanged if it does not use that."""

    def rewritten(line: re.Match[str]) -> str:
        sources = {source[1]: source[0] for source in _SOURCE.finditer(line[1])}
        if "resolve" not in sources:
            return line[0]
        sources["resolve"] = "" if "files" in sources else "files"
        sources.setdefault("dns", "dns")
        return " ".join(["hosts:", *filter(None, sources.values())])

    return _HOSTS.sub(rewritten, text)
