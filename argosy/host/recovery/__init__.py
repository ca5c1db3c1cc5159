"""``argosy cluster recover``, and the duties of a host whose cluster was recovered."""
