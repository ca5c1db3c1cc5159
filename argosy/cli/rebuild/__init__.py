"""The client's side of ``argosy cluster rebuild``."""
