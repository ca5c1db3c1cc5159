"""Everything that knows Ceph: its servers, and the clients that mount replicated volumes."""
