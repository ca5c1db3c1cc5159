"""What ``argosy machine add`` knows and says about a machine whose cluster this one has replaced."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress

from actors.operator.verbs import identity as identity_verbs
from actors.operator.verbs.identity import Authorities
from actors.operator.verbs.volume import VolumeRow
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..session import ClientSession

#: Seconds that such a machine has to stop its old units and join.
REJOIN_S = 300.0
ANNOUNCEMENT = (
    "it belongs to a cluster that this one has replaced; stopping its old services, keeping its old data, and joining "
    "it again with its settings"
)
FOREIGN = "it belongs to another cluster, which this one has not replaced; check --context, and the machine's name"


def lineage_of(session: ClientSession) -> Authorities | None:
    """Return the cluster's present and former ids, or None if it does not answer: its members may have to start."""
    with suppress(UnreachableError, ClientTimeout, RemoteError):
        return session.try_fetch(identity_verbs.AUTHORITY.query(with_replaced=True))
    return None


def about_old_data(rows: Sequence[VolumeRow], name: str) -> Iterator[str]:
    """Describe the volumes of a machine that has just rejoined."""
    own = [row for row in rows if row.machine == name and row.state != "lost"]
    for row in own:
        yield f"{row.volume}: {row.operation if row.state == 'old' else 'its units use this volume again'}"
    if any(row.state == "old" for row in own):
        yield "old copies stay until you run 'argosy volume forget --delete NAME'"
    yield "host paths are unchanged; its old store, keys and logs are in replaced-DATE in its data directory"
