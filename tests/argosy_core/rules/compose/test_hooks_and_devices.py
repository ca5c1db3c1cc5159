"""``post_start``, ``pre_stop``, ``subpath``, GPUs and build secrets from variables, and who may deploy them where."""

from __future__ import annotations

import json
from typing import Any

import pytest

from argosy_core.rules.apps import confinement
from argosy_core.rules.records.machines import Devices
from argosy_core.rules.scheduling.placement import Candidate, Placements, lasting_refusal, refusal
from argosy_core.rules.unitfile import dialect
from argosy_core.rules.unitfile.container.powers import way_to_machine
from argosy_core.rules.unitfile.container.seal import breaches, breaches_of_unit
from argosy_core.rules.volumes.usage import Volumes

from . import projects
from .projects import HOME, created, lines, notes, project, spec

PART = {"type": "volume", "source": "data", "target": "/a", "read_only": True, "volume": {"subpath": "x/y"}}
GPU = {"gpus": [{"count": -1}]}
CDI = {"devices": [{"source": "nvidia.com/gpu=0", "target": "nvidia.com/gpu=0", "permissions": "rwm"}]}


def web(service: dict[str, Any]) -> Any:
    return project({"web": service}, volumes={"data": {}})


def test_hooks_run_inside_the_container_in_their_order_and_hide_their_passwords() -> None:
    first = {"command": ["sh", "-c", 'echo "$A" 100% \\\n'], "user": "root", "working_dir": "/tmp"}
    flush = {"command": ["flush"], "environment": {"DB_PASSWORD": "hunter22"}}
    found = web({"post_start": [first], "pre_stop": [flush, flush]})
    labels, unit = created(found)["Labels"], spec(found)
    assert [json.loads(labels[command.hook]) for command in unit.exec_start_post] == [first]
    assert [json.loads(labels[command.hook]) for command in unit.exec_stop] == [flush, flush]
    assert "hunter22" not in found.files["web.container"]
    assert [command.ignore_failure for command in (*unit.exec_start_post, *unit.exec_stop)] == [False, True, True]
    assert unit.container.stop_commands_timeout == 90
    assert not way_to_machine(unit.container) and not breaches(unit.container) and not breaches_of_unit(unit)


@pytest.mark.parametrize("key", ["PostStart", "PreStop"])
def test_only_administrators_write_a_privileged_hook(key: str) -> None:
    def problem(hook: str) -> str:
        text = f"[Container]\nImage=a:1\nNetwork=none\n{key}={hook}\n[X-Argosy]\nApplication=shop\n"
        return confinement.problem("shop", "shop-web@.service", dialect.marked(text), "", ())

    assert not problem('{"command": ["date", "+%%s"], "user": "root"}')
    assert "a privileged hook" in problem('{"command": ["a"], "privileged": true}')
    assert "only administrators" in problem('{"command": ["%I"]}')
    assert way_to_machine(spec(web({"pre_stop": [{"command": ["a"], "privileged": True}]})).container) == "PreStop"


def test_a_subpath_and_gpus_reach_the_engine() -> None:
    reserved = {"driver": "nvidia", "device_ids": ["0", "3"], "capabilities": ["gpu", "utility"]}
    found = web({"volumes": [PART], "deploy": {"resources": {"reservations": {"devices": [reserved]}}}, **GPU, **CDI})
    options = created(found)["HostConfig"]
    assert options["Mounts"] == [
        {"Type": "volume", "Source": "data", "Target": "/a", "ReadOnly": True, "VolumeOptions": {"Subpath": "x/y"}}
    ]
    assert sorted((r["Driver"], r["Count"], r["DeviceIDs"], r["Capabilities"]) for r in options["DeviceRequests"]) == [
        ("", -1, [], [["gpu"]]),
        ("cdi", 0, ["nvidia.com/gpu=0"], []),
        ("nvidia", 0, ["0", "3"], [["gpu", "utility"]]),
    ]
    assert spec(found).volumes == ("data",) and "subpath needs Docker Engine 26" in notes(found)
    assert "DeviceRequest" in dict(breaches(spec(found).container))


@pytest.mark.parametrize(
    ("service", "wanted"),
    [
        ({"volumes": [PART | {"volume": {"subpath": "../other"}}]}, "expected a relative path inside a named volume"),
        ({"volumes": [PART | {"volume": {"subpath": "a,rw"}}]}, "cannot contain a colon or a comma"),
        ({"volumes": [PART | {"source": ""}]}, "subpath is for named volumes"),
        ({"post_start": [{"command": []}]}, "post_start: its command is empty"),
        ({"post_start": [{"command": ["a"]}], "deploy": {"mode": "replicated-job"}}, "is for services"),
        ({"gpus": [{"count": 1, "device_ids": ["0"]}]}, "count and device_ids exclude each other"),
        ({"devices": ["gpu"]}, "neither a path nor a CDI device"),
    ],
)
def test_mistakes_are_refused(service: dict[str, Any], wanted: str) -> None:
    assert wanted in projects.refusal({"web": service}, volumes={"data": {}})


@pytest.mark.parametrize(
    ("service", "lacking", "having", "why"),
    [
        ({"devices": ["/dev/dri:/dev/dri"]}, Devices(()), Devices(("/dev/dri",)), "it has no device /dev/dri"),
        (GPU, Devices(has_gpu=False), Devices(has_gpu=True), "it has no GPU"),
        (CDI, Devices(cdi=("nvidia.com/gpu=1",)), Devices(cdi=("nvidia.com/gpu=0",)), "knows no CDI device"),
    ],
)
def test_a_service_avoids_only_machines_that_are_known_to_lack_its_device(
    service: dict[str, Any], lacking: Devices, having: Devices, why: str
) -> None:
    unit, bare = spec(web(service)), Candidate("1", "m1", engine_version="28.5.2", devices=lacking)
    assert why in refusal(unit, bare, Placements()) and why in lasting_refusal(unit, bare, Volumes())
    assert not refusal(unit, bare, Placements(on={"1": {"web.service"}}))
    for known in (having, Devices(), None):
        assert not refusal(unit, Candidate("2", "m2", engine_version="28.5.2", devices=known), Placements())


def test_unusual_devices_may_be_anywhere_and_old_engines_are_named() -> None:
    old = Candidate("1", "m1", engine_version="20.10.24+dfsg1", devices=Devices(()))
    assert not refusal(spec(web({"devices": ["/dev/zigbee"]})), old, Placements())
    assert "subpath needs Docker Engine 26" in refusal(spec(web({"volumes": [PART]})), old, Placements())
    assert "CDI devices need Docker Engine 25" in refusal(spec(web(CDI)), old, Placements())


def test_a_build_secret_from_a_variable_stays_on_the_workstation() -> None:
    services = {"web": {"build": {"context": HOME, "dockerfile_inline": "FROM a", "secrets": [{"source": "npm"}]}}}
    found = project(services, secrets={"npm": {"environment": "TOKEN"}})
    assert "Secret=id=npm,env=TOKEN" in lines(found, "web.build")
    assert found.build_variables == {"TOKEN": "t0ken"} and not found.secrets and "t0ken" not in str(found.files)
    assert "the variable OTHER is not set" in projects.refusal(services, secrets={"npm": {"environment": "OTHER"}})


def test_the_target_of_a_build_cache_changes_no_unit() -> None:
    build = {"context": HOME, "dockerfile_inline": "FROM a"}
    found = project({"web": {"build": build | {"cache_to": ["type=gha,mode=max"]}}})
    assert found.build_caches == {"web.build": ["type=gha,mode=max"]}
    assert found.files == project({"web": {"build": build}}).files
