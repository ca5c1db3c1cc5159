"""Parts of the Raft peer: proposals, reads, snapshots, membership and the applied state."""
