"""Derives a machine's labels from the instance data that cloud-init writes."""

from __future__ import annotations

import msgspec
from msgspec import Struct

#: Where the data sources of cloud-init put the instance type, below ``ds``.  Those of Google's cloud, Hetzner and
#: DigitalOcean do not record it.
_INSTANCE_TYPE_PATHS = (
    ("meta-data", "instance-type"),  # EC2
    ("ec2_metadata", "instance-type"),  # OpenStack
    ("meta_data", "imds", "compute", "vmSize"),  # Azure
    ("shape",),  # Oracle
    ("meta_data", "instance-type"),  # NoCloud, and others that imitate EC2's keys
)


class _Standard(Struct):
    """The keys that cloud-init standardizes across clouds."""

    cloud_name: str | None = None
    region: str | None = None
    availability_zone: str | None = None


class _Instance(Struct):
    v1: _Standard
    #: the provider's own metadata, in its own format
    ds: object = None


def _text_at(node: object, path: tuple[str, ...]) -> str:
    """The string at this path of keys; empty if it is missing or of another type."""
    for key in path:
        node = node.get(key) if isinstance(node, dict) else None
    return node if isinstance(node, str) else ""


def labels(document: bytes) -> dict[str, str]:
    """Provider, region, zone and instance type, as far as they are known; raises ValueError for another document."""
    instance = msgspec.json.decode(document, type=_Instance)
    types = (_text_at(instance.ds, path) for path in _INSTANCE_TYPE_PATHS)
    found = {
        "provider": instance.v1.cloud_name,
        "region": instance.v1.region,
        "zone": instance.v1.availability_zone,
        "instance-type": next(filter(None, types), None),
    }
    return {key: value for key, value in found.items() if value and value != "unknown"}
