"""A container that 0.2.0 stored keeps its meaning."""

from __future__ import annotations

from argosy_core.rules.unitfile import dialect, parser, readings

from .requests import UNIT, start, text_of

STORED = text_of(
    "HealthCmd=CMD-SHELL true",
    "Entrypoint=sh -c",
    "Environment=HASH=$$2y A=1",
    "EnvironmentFile=/e",
    "Exec=echo ${A}",
    "ReadOnly=yes",
    "Mount=type=tmpfs,destination=/run,tmpfs-size=1M",
    "[Service]\nEnvironment=B=2\nUser=nobody\nTimeoutStopSec=120\nLimitNOFILE=5",
)


def test_the_request_is_that_of_the_earlier_release() -> None:
    run = start(parser.load(UNIT, STORED)[0], {"/e": b'USER=admin\nC="a b"'})
    found, options = run.create, run.create["HostConfig"]
    assert found["Healthcheck"]["Test"] == ["CMD-SHELL", "CMD-SHELL true"]
    assert (found["Entrypoint"], found["Cmd"], found["StopTimeout"]) == (["sh", "-c"], ["echo", "1"], 10)
    assert found["Env"] == ["B=2", "C=a b", "HASH=$$2y", "A=1"]
    assert (options["Tmpfs"], run.preparation.scratch) == ({"/tmp": "", "/var/tmp": ""}, ())
    assert options["Mounts"][0]["TmpfsOptions"] == {"SizeBytes": 2**20}
    assert "Ulimits" not in options


def test_a_file_that_means_the_same_is_stored_as_it_is() -> None:
    lines = ("Exec=httpd -p ${PORT} ${A}", "Environment=A=1", "Volume=data:/a", "PublishPort=http:80", "HealthCmd=true")
    text = text_of(*lines, "[Service]\nMemoryMax=1G\n[X-Argosy]\nPort=http")
    assert readings.to_store(UNIT, text) == text


def test_a_plan_says_what_would_change() -> None:
    text = STORED.replace("User=nobody\n", "")
    changes = "\n".join(readings.changes(UNIT, text, dialect.marked(text)))
    for part in ("HealthCmd", "StopTimeout: 10 becomes 120", "variables of [Service]", "allow execution"):
        assert part in changes
