"""The labels that a cloud gives its machines, from the description of the machine that cloud-init leaves."""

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
    """What cloud-init names alike in all clouds."""

    cloud_name: str | None = None
    region: str | None = None
    availability_zone: str | None = None


class _Instance(Struct):
    v1: _Standard
    #: what the cloud itself says, in a form of its own
    ds: object = None


def _text_at(node: object, path: tuple[str, ...]) -> str:
    """The text below these keys; empty if there is none, or something else."""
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
