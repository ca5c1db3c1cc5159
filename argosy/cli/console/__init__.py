"""The server behind ``argosy console``: it serves the web page on loopback, and calls verbs as its user."""
