"""Settings of the engine that Quadlet has no key for, and secrets inside other settings."""

from __future__ import annotations

import pytest

from .requests import body, host, load, problems, start


@pytest.mark.parametrize(
    "lines",
    [
        ("Privileged=yes", "Tty=yes", "OpenStdin=yes", "Runtime=runsc", "CpuSet=0-1", "DeviceRule=c 189:* rw"),
        ("PodmanArgs=--privileged -t -i --runtime runsc --cpuset-cpus=0-1 --device-cgroup-rule 'c 189:* rw'",),
    ],
)
def test_keys_and_options_of_podman_mean_the_same(lines: tuple[str, ...]) -> None:
    create = body(*lines)
    wanted = {"Privileged": True, "Runtime": "runsc", "CpusetCpus": "0-1", "DeviceCgroupRules": ["c 189:* rw"]}
    assert create["Tty"] is create["OpenStdin"] is True
    assert wanted.items() <= create["HostConfig"].items()


def test_namespaces_of_the_machine() -> None:
    assert {"PidMode": "host", "IpcMode": "host"}.items() <= host("HostNamespace=pid ipc").items()
    assert problems("HostNamespace=net") == [("HostNamespace", "'net' is not one of pid, ipc, uts, cgroup")]


def test_the_engine_creates_a_missing_path_if_asked_to() -> None:
    assert host("Volume=/a:/b:create", "Volume=/c:/d:ro,create")["Binds"] == ["/a:/b", "/c:/d:ro"]


def test_an_inline_secret_arrives_unchanged_and_is_no_variable() -> None:
    value = "a \"b' $c ${D} %n \\ {{PW}}\n"
    spec = load(
        "Secret=pw,type=inline,target=PW",
        "Exec=--pass={{PW}} {{OTHER}}",
        'Entrypoint=["run", "{{PW}}"]',
        "Environment=a.b={{PW}}",
        "Label=auth={{PW}}",
        'HealthCmd=["CMD", "ping", "{{PW}}"]',
    )
    run = start(spec, pw=value.encode())
    assert run.create["Cmd"] == [f"--pass={value}", "{{OTHER}}"]
    assert run.create["Entrypoint"] == ["run", value]
    assert run.create["Env"] == [f"a.b={value}"]
    assert run.create["Labels"]["auth"] == value
    assert run.create["Healthcheck"]["Test"] == ["CMD", "ping", value]
    assert not run.secrets
    with pytest.raises(ValueError, match="secret pw is not kept"):
        start(spec)
