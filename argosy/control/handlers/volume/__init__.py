"""Commands about volumes and the replicated storage."""
