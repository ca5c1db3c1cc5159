"""The labels that a cloud gives its machines."""

from __future__ import annotations

import json

import pytest

from actors.operator.verbs.machine import MachineRow
from argosy.cli.commands.clusters.install import _label_requests
from argosy_core.rules.cluster.cloud import labels
from argosy_core.rules.cluster.failure_domains import Level, Location, domains_of
from argosy_core.rules.cluster.sites import is_vague


def test_what_cloud_init_knows_becomes_labels() -> None:
    """Documents of EC2, of OpenStack, and of a machine that is in no cloud."""
    v1 = {"cloud_name": "aws", "region": "eu-west-1", "availability_zone": "eu-west-1b", "distro": "debian"}
    ec2 = {"v1": v1, "ds": {"meta-data": {"instance-type": "t3.small", "ami-id": "ami-1"}, "_doc": ""}}
    expected = {"provider": "aws", "region": "eu-west-1", "zone": "eu-west-1b", "instance-type": "t3.small"}
    assert labels(json.dumps(ec2).encode()) == expected
    v1 = {"cloud_name": "openstack", "region": None, "availability_zone": "nova"}
    openstack = {"v1": v1, "ds": {"meta_data": {"name": "x"}, "ec2_metadata": {"instance-type": "m1.small"}}}
    assert labels(json.dumps(openstack).encode()) == {
        "provider": "openstack",
        "zone": "nova",
        "instance-type": "m1.small",
    }
    assert labels(b'{"v1": {"cloud_name": "unknown", "region": null}, "ds": {"ec2_metadata": null}}') == {}


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        pytest.param({"meta_data": {"imds": {"compute": {"vmSize": "Standard_B2s"}}}}, "Standard_B2s", id="Azure"),
        pytest.param({"shape": "VM.Standard2.1", "metadata": {}}, "VM.Standard2.1", id="Oracle"),
        pytest.param({"meta_data": {"instance-type": "small"}}, "small", id="NoCloud"),
        pytest.param({"meta-data": "instance-id: box\n"}, None, id="LXD, whose metadata is text"),
        pytest.param({"meta_data": {"instance-type": 4}}, None, id="a number"),
    ],
)
def test_each_cloud_has_its_own_key_for_the_instance_type(source: dict[str, object], expected: str | None) -> None:
    found = labels(json.dumps({"v1": {"cloud_name": "some"}, "ds": source}).encode())
    assert (found["provider"], found.get("instance-type")) == ("some", expected)


def test_another_document_is_refused() -> None:
    """With what is wrong in it."""
    for document in (b"", b"{}", b'{"v1": {"region": 5}}'):
        with pytest.raises(ValueError, match=r"truncated|v1|\$\.v1\.region"):
            labels(document)


def test_the_names_of_data_sources_name_sites_but_no_providers() -> None:
    locations = {name: Location.of({"provider": name}) for name in ("configdrive", "hetzner", "openstack")}
    assert [(domain.level, domain.name) for domain in domains_of(locations)] == [
        (Level.SITE, name) for name in locations
    ]


@pytest.mark.parametrize(
    ("metadata", "expected"),
    [
        ({"provider": "hetzner"}, True),
        ({"provider": "openstack", "zone": "nova"}, True),
        ({"provider": "vultr", "region": "us"}, True),
        ({"provider": "hetzner", "site": "hel1"}, False),
        ({"provider": "aws", "region": "eu-west-1", "zone": "eu-west-1b"}, False),
        ({}, False),
    ],
)
def test_machine_add_asks_for_a_site_label_if_the_cloud_names_no_location(metadata, expected) -> None:
    assert is_vague(metadata) is expected
    requests = _label_requests([MachineRow("1", "alpha", "", metadata, "ready")])
    assert any(text.endswith("argosy machine metadata alpha site=LOCATION") for text in requests) is expected
