"""The version of Argosy, and which hosts have an earlier one while a cluster is upgraded.

Hosts of two versions work side by side.  Features that the earlier one does not support stay off until no machine that
may vote has it: see :func:`older_voters`.
"""

from __future__ import annotations

import json
from collections.abc import Iterable

#: The package's version, stored in each machine's record.  Operators name system releases independently.
VERSION = "0.4.0"
#: The version of machines whose records have none.
UNNAMED = "0.1.0"
#: The first version that can decrypt secrets.
DECRYPTS_SECRETS = "0.2.0"
#: The first version in which a certificate may allow less than everything.
KNOWS_ROLES = "0.2.0"
#: The first version that adopts a change of locksmith's record when it is applied.
HEEDS_LOCKSMITH = "0.2.0"
#: The first version whose scheduler keeps units with their volumes.
KEEPS_VOLUMES = "0.2.0"
#: The first version that follows a leader elected by an external store.
KNOWS_EXTERNAL_STORE = "0.2.0"
#: The first version whose store can raise the TTL of a lease.
EXTENDS_LEASES = "0.2.0"
#: The first version that carries out moves and restores of volumes by itself.
OPERATES_VOLUMES = "0.3.0"
#: The first version that reads the marker of a unit file's dialect.
KNOWS_DIALECTS = "0.3.0"
#: The first version that can run the ingress.
HAS_INGRESS = "0.3.0"
#: The first version that keeps pushed images, and gives them to its engine.
KEEPS_IMAGES = "0.3.0"
#: The first version with a private network.
HAS_NETWORK = "0.3.0"
#: The first version that takes a unit out of the traffic when its placement says so.
WITHDRAWS = "0.3.0"
#: The first version that ships files with units, and keeps versions of secrets.
SHIPS_FILES = "0.3.0"
#: The first version whose leader carries out rolling restarts.
RESTARTS_IN_STEPS = "0.3.0"
#: The first version whose leader carries out releases of applications, and makes rollouts wait for jobs.
HAS_APPLICATIONS = "0.3.0"
#: The first version whose leader sends notifications.
NOTIFIES = "0.3.0"
#: The first version whose store applies transactions of more than 128 operations.
APPLIES_LONG_TXNS = "0.3.0"
#: The first version that hands volumes over, adopts data, keeps the volumes of images, and backs up one instant.
GUARDS_DATA = "0.4.0"
#: The first version with dependencies that only order starts, and with releases that replace a rollback.
REPAIRS_RELEASES = "0.4.0"


def is_older(version: str, than: str) -> bool:
    """Compare by numbers: 0.9.0 is older than 0.10.0."""
    return [int(part) for part in version.split(".")] < [int(part) for part in than.split(".")]


def version_of(record: bytes) -> str:
    """The version in the record of a machine."""
    return str(json.loads(record).get("argosy", UNNAMED))


def older_voters(records: Iterable[bytes], than: str) -> list[str]:
    """The names of the machines, other than agents, that have an older version, even if they are off."""
    machines = [json.loads(record) for record in records]
    return sorted(
        machine["name"]
        for machine in machines
        if machine["role"] != "agent" and is_older(machine.get("argosy", UNNAMED), than)
    )
