"""After a migration and a reboot without a disk, neither the old containers nor an empty directory take over."""

from __future__ import annotations

import json
import shlex
from pathlib import Path

import pytest

from argosy_core.rules.volumes.host_paths import volume_of

from .... import docker_compose
from ....waiting import wait_until
from ...network.site import missing, running_site
from ..project import Project

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

CONTAINERS = [f"forge-{service}-1" for service in ("db", "files", "web", "tool")]


def test_a_migrated_project_keeps_its_data_through_a_reboot_and_a_new_name(tmp_path: Path) -> None:
    rows = tmp_path / "rows"
    adopt = f"--adopt-path={rows}"
    with running_site(tmp_path, 1, 0) as site:
        machine = site[1]
        project = Project(site, "forge", ROWS=str(rows))
        compose = (
            "env",
            f"ROWS={rows}",
            str(docker_compose.program()),
            f"--project-directory={project.folder}",
            "--profile=extra",
        )

        def inspect(field: str) -> list[str]:
            return machine.ok("docker", "inspect", "--format={{" + field + "}}", *CONTAINERS).split()

        def policies() -> list[str]:
            return inspect(".HostConfig.RestartPolicy.Name")

        def fixes(word: str) -> list[str]:
            problems = json.loads(site.argosy("doctor", "--json").stdout)["problems"]
            return [problem["fix"] for problem in problems if word in problem["id"]]

        machine.ok("sh", "-ec", f"cd /etc; mkdir -p {rows} disk device/files; echo old | tee {rows}/f device/files/f")
        machine.ok("mount", "--bind", "/etc/device", "/etc/disk")
        machine.ok(*compose, "up", "--detach")
        machine.ok(*compose, "stop")
        original = policies()

        assert "--restart=on-failure:3 forge-files-1" in project.run(1, "deploy", adopt, IMAGE="argosy.test/absent:1")
        wait_until("the restart policies", lambda: policies() == original)
        assert inspect(".HostConfig.RestartPolicy.MaximumRetryCount") == ["0", "3", "0", "0"]

        assert "'docker update --restart=always forge-db-1 forge-web-1'" in project.deploy(adopt)
        assert policies() == ["no", "no", "no", "on-failure"]
        project.read("db", "echo new >> /data/f; sync /data/f; echo done")

        machine.ok("docker", "update", "--restart=always", "forge-web-1")  # as an earlier version has left it
        (fix,) = wait_until("the doctor's advice", lambda: fixes("old-containers"))
        machine.ok("sh", "-c", fix)

        site.cut_power(1)
        site.power_on(1)
        wait_until("the missing path", lambda: fixes("path-missing"))
        assert inspect(".State.Running") == ["false", "false", "false", "true"]
        assert not fixes("old-containers") and not machine.ok("ls", "/etc/disk")
        machine.ok("mount", "--bind", "/etc/device", "/etc/disk")
        assert project.read("files", "cat /data/f") == "old"

        project.run(0, "remove")
        machine.ok("umount", "/etc/disk")
        renamed = Project(site, "forge", "smithy", ROWS=str(rows))
        assert f"was copied into {volume_of('forge', str(rows))} earlier" in renamed.run(1, "deploy", adopt)
        assert "/etc/disk/files held data on h1" in renamed.deploy(adopt, "--name=forge", "--no-block")
        assert project.read("db", "cat /data/f").split() == ["old", "new"]
        (fix,) = wait_until("the missing path", lambda: fixes("path-missing"))
        site.ok(*shlex.split(fix)[1:])
        assert project.read("files", "ls /data | wc -l") == "0"
