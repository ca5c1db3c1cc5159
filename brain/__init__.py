"""The replicated store, without I/O: Raft, its log and snapshots, and etcd's v2 and v3 data models."""

import kernel._aliases  # noqa: F401 - resolves the module paths of earlier releases
