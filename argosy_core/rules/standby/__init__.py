"""The standby of a cluster's only voter: the copies that it keeps, and the takeover that uses them.  Pure."""
