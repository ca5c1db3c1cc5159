"""``argosy cluster takeover``: finding the standby, the dialogue before the order, and the progress after it."""
