"""What the flags of the executable ``etcd`` can change about the gateway.  A host has the defaults."""

from __future__ import annotations

from dataclasses import dataclass

from argosy_core.store.kv import TXN_OPERATIONS_MAX

#: Bytes of a request of v3 in protobuf, unless a flag says otherwise.
REQUEST_BYTES_MAX = 1536 * 1024


@dataclass(frozen=True, slots=True)
class ApiSettings:
    """The limits and times of etcd's APIs, with etcd's defaults."""

    #: seconds for which a token is valid
    token_s: float = 300.0
    #: seconds between the progress notifications of a watch
    progress_s: float = 600.0
    request_bytes: int = REQUEST_BYTES_MAX
    #: operations, or comparisons, in one level of a transaction
    txn_operations: int = TXN_OPERATIONS_MAX
    #: the origins whose pages may read answers; None for all
    origins: frozenset[str] | None = None
    #: the names that the ``Host`` header of a request without TLS may have; None for all
    host_names: frozenset[str] | None = None
    #: the beginnings of paths that are not served
    hidden_paths: tuple[str, ...] = ()
