"""The keys below ``/_argosy/``, each with the type of its value."""

from __future__ import annotations

from sys import intern

UNITS = b"/_argosy/units/"  # UnitRecord
PLACES = b"/_argosy/place/"  # PlaceRecord by machine and unit
STATES = b"/_argosy/state/"  # StateRecord by machine and unit
ENDPOINTS = b"/_argosy/endpoints/"  # EndpointRecord by service, machine and unit
VOLUMES = b"/_argosy/volumes/"  # VolumeCopy by machine and volume
VOLUME_OPERATIONS = b"/_argosy/volume-operations/"  # VolumeOperation by id
LAST_VOLUME_OPERATION = b"/_argosy/last-volume-operation"  # its id; written with it, so that one begins at a time
DONE = b"/_argosy/done/"  # JobEnd
TIMERS = b"/_argosy/timers/"  # TimerRecord
MOVES = b"/_argosy/moves/"  # a list of Move
VERSIONS = b"/_argosy/versions/"  # a list of UnitVersion
REACTED = b"/_argosy/reacted/"  # End by machine
ROLLOUTS = b"/_argosy/rollouts/"  # RolloutRecord
REBALANCE = b"/_argosy/rebalance/"  # RebalancePlan, at exactly this key
MACHINES = b"/_argosy/machines/"  # MachineRecord
ALIVE = b"/_argosy/alive/"  # AliveRecord
ORDERS = b"/_argosy/orders/"  # Orders
TOKENS = b"/_argosy/tokens/"  # JoinToken
AGENTS = b"/_argosy/agents/"  # AgentRecord
REMOVED = b"/_argosy/removed/"
ELECTORATE = b"/_argosy/electorate"  # VoterCount
ACCESS = b"/_argosy/access/"  # Access
AUDIT = b"/_argosy/audit/"  # AuditEntry
REFUSALS = b"/_argosy/refusals/"  # AuditEntry by caller and time
SECRETS = b"/_argosy/secrets/"  # EncryptedSecret
CURRENT_KEY = b"/_argosy/secret-key"  # CurrentKey
LOCKS = b"/_argosy/locks/"  # see argosy_core/store/locks.py
RELEASES = b"/_argosy/releases/"  # by channel and sequence; signed: see argosy_core/rules/updates/release.py
ROLLOUTS_OF_RELEASES = b"/_argosy/release-rollouts/"  # ReleaseRollout by channel
TRUST = b"/_argosy/release-trust"
UPDATES = b"/_argosy/updates/"  # UpdateStatus by machine
UPDATE_POLICY = b"/_argosy/update-policy"


def key_of(prefix: bytes, *names: str) -> bytes:
    """The key of the record with this name, or these two."""
    return prefix + "/".join(names).encode()


def name_in(prefix: bytes, key: bytes) -> str:
    """The name in a key; it is interned, because callers keep many."""
    return intern(key[len(prefix) :].decode())


def names_in(prefix: bytes, key: bytes) -> tuple[str, str]:
    """The two names in a key, such as a machine and a unit; they are interned."""
    first, _, second = key[len(prefix) :].decode().partition("/")
    return intern(first), intern(second)
