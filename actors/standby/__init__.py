"""What the standby of a cluster's only voter does by itself.  Most of it works without a leader."""
