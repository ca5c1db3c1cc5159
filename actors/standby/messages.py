"""What other actors ask of a standby's."""

from __future__ import annotations

from msgspec import Struct

#: The name of the actor that keeps the warm copies.
COPY_KEEPER = "warm-copies"


class Survey(Struct, frozen=True):
    """List the repositories now.  It needs no leader.  Answer: a ``Source`` for each local volume of the cluster.

    A repository that has not answered after ``seconds`` is reported as unreadable.
    """

    seconds: float
