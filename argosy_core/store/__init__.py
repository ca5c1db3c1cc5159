"""The replicated store, without I/O: Raft, its log and snapshots, and etcd's v2 and v3 data models."""
