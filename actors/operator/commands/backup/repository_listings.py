"""The command that tells a client how far the machines have come in listing repositories for it."""

from __future__ import annotations

from kernel.backups import ListingProgress

from ...arguments import Arguments
from ...call import Call


def progress_of_caller(call: Call, _args: Arguments) -> list[ListingProgress]:
    """Return the listings for which the caller's commands on this host are waiting."""
    return [progress for waiting, progress in call.host.listings.items() if waiting.caller == call.caller]
