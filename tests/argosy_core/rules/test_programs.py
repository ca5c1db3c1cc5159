"""The supported versions of outside programs."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from argosy_core.rules import programs
from argosy_core.rules.records import DistributionState
from argosy_core.rules.troubles.infrastructure.distributions import of_programs


@pytest.mark.parametrize(
    ("program", "output", "version", "is_supported"),
    [
        (
            programs.HAPROXY,
            "HAProxy version 2.4.22-0ubuntu0.22.04.3 2023/12/04 - https://haproxy.org/",
            "2.4.22",
            False,
        ),
        (programs.HAPROXY, "HAProxy version 2.6.12-1+deb12u1 2023/12/16", "2.6.12", True),
        (programs.HAPROXY, "HAProxy version 3.4-dev1", "3.4", True),
        (programs.RESTIC, "restic 0.12.1 compiled with go1.18.1 on linux/amd64", "0.12.1", False),
        (programs.RESTIC, "restic 0.18.0 compiled with go1.24.4 on linux/amd64", "0.18.0", True),
        (programs.LEGO, "lego version v5.0.0 linux/amd64", "5.0.0", False),
        (programs.LEGO, "lego version dev linux/amd64", "", True),
        (programs.DOCKER, "Docker version 20.10.24+dfsg1, build 5d6db84", "20.10.24", True),
        (programs.E2FSPROGS, "mke2fs 1.46.5 (30-Dec-2021)\n\tUsing EXT2FS Library version 1.46.5", "1.46.5", True),
    ],
)
def test_versions_are_read_and_judged(program: programs.Program, output: str, version: str, is_supported: bool) -> None:
    assert programs.version_in(output) == version
    assert bool(program.problem(version)) != is_supported


def test_the_doctor_names_machines_with_an_unsupported_program_that_is_in_use() -> None:
    versions = {"a": {"HAProxy": "2.4.22", "restic": "0.12.1"}, "b": {"restic": "0.18.0"}, "c": {"restic": "²"}}
    machines = [
        SimpleNamespace(name=name, distribution=DistributionState(programs=its)) for name, its in versions.items()
    ]
    (problem,) = of_programs(machines, [programs.HAPROXY])
    assert (problem.id, problem.fix_on) == ("program/restic", "a") and "a has 0.12.1" in problem.reason
