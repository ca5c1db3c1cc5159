"""The name that stands for the cluster in the names of its images."""

from __future__ import annotations

#: Stands for the cluster where a name has its registry.  Nothing is ever requested from this host.
CLUSTER = "argosy.localhost"


def is_reserved(image: str) -> bool:
    """Whether a name has the cluster as its registry."""
    return image.lower().startswith(f"{CLUSTER}/")
