"""The version of Argosy, and which hosts have an earlier one while a cluster is upgraded.

Hosts of two versions work side by side.  What those of the earlier one would get wrong waits until no machine that
may vote has it: see :func:`older_voters`.
"""

from __future__ import annotations

import json
from collections.abc import Iterable

#: Of this package, in each machine's record.  A release has a name of its own, which its operators choose.
VERSION = "0.3.0"
#: What machines have whose records do not say it.
UNNAMED = "0.1.0"
#: The first version that can decrypt secrets.
DECRYPTS_SECRETS = "0.2.0"
#: The first version in which a certificate may allow less than everything.
KNOWS_ROLES = "0.2.0"
#: The first version that takes over a change of locksmith's record when it is applied.
HEEDS_LOCKSMITH = "0.2.0"
#: The first version whose scheduler keeps units with their volumes.
KEEPS_VOLUMES = "0.2.0"
#: The first version that follows a leader whom an external store has elected.
KNOWS_EXTERNAL_STORE = "0.2.0"
#: The first version whose store can raise the TTL of a lease.
EXTENDS_LEASES = "0.2.0"
#: The first version that carries out moves and restores of volumes by itself.
OPERATES_VOLUMES = "0.3.0"


def is_older(version: str, than: str) -> bool:
    """Compare by numbers: 0.9.0 is older than 0.10.0."""
    return [int(part) for part in version.split(".")] < [int(part) for part in than.split(".")]


def older_voters(records: Iterable[bytes], than: str) -> list[str]:
    """Names of the machines that are no agents and have an older version, also if they are off; from all records."""
    machines = [json.loads(record) for record in records]
    return sorted(
        machine["name"]
        for machine in machines
        if machine["role"] != "agent" and is_older(machine.get("argosy", UNNAMED), than)
    )
