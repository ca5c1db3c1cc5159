"""Which storage the volumes of a Compose file get."""

from __future__ import annotations

from typing import Any

import pytest

from argosy_core.rules.unitfile.directives.volume_storage import VolumeStorage

from .projects import bind, lines, notes, project, refusal, spec, volume

WEB = {"web": {"volumes": [volume("uploads")], "scale": 2}}


def uploads(**keys: Any) -> dict[str, Any]:
    return {"uploads": {"x-argosy": keys}}


def test_a_file_without_the_extension_leaves_the_choice_to_the_cluster() -> None:
    assert spec(project(WEB, volumes={"uploads": {}}), "web@1").volume_storage == []


def test_replicas_with_a_shared_volume_are_not_kept_together() -> None:
    found = project(WEB, volumes=uploads(storage="shared", size="2gb", sync=False))
    assert spec(found, "web@1").volume_storage == [VolumeStorage("uploads", "shared", 2 * 1024**3, False)]
    assert "one machine" not in notes(found)


def test_the_mount_of_a_folder_chooses_for_all_services() -> None:
    data = bind("data", "/data")
    services = {"web": {"volumes": [data]}, "worker": {"volumes": [data | {"x-argosy": {"storage": "local"}}]}}
    assert "VolumeStorage=data-dir local" in lines(project(services, {"data/a": b"1"}))
    assert "VolumeStorage=data-dir local" not in lines(project(services, {"data/a": b"1"}, is_upgraded=False))


@pytest.mark.parametrize(
    ("keys", "error"),
    [
        ({"storage": "ceph"}, "not one of block, shared, local"),
        ({"storge": "local"}, "is unknown"),
        ({"size": "1k"}, "is not between"),
        ({"sync": []}, "expected keys like"),
        ({"storage": "local", "size": "1G"}, "a local volume has no options"),
    ],
)
def test_a_wrong_extension_is_refused(keys: dict[str, Any], error: str) -> None:
    assert error in refusal(WEB, volumes=uploads(**keys))


def test_a_path_of_the_machine_cannot_be_replicated() -> None:
    mount = bind("/srv/data", "/data") | {"x-argosy": {"storage": "block"}}
    assert "is for named volumes" in refusal({"web": {"volumes": [mount]}})
