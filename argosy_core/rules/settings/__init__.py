"""The settings of a cluster as one document, for `argosy cluster export` and `argosy cluster apply`."""
