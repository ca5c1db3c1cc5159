"""The server of the console, without a cluster."""
