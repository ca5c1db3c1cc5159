"""Under systemd, a replicated volume takes the place of a state directory."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.drivers.systemd import unit_file
from argosy_core.rules.unitfile.directives.native import Native
from argosy_core.rules.unitfile.execution import Setup
from argosy_core.rules.workloads import Process

from ...waiting import wait_until
from ..booted import Booted, missing

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]


def test_commands_write_to_the_volume_and_never_beside_it(tmp_path: Path) -> None:
    shared = tmp_path / "shared"
    (shared / "data").mkdir(parents=True)
    (shared / "guard").symlink_to("guard")
    (shared / "environment").touch()
    for name, folder in (("plain", "data"), ("privileged", "data"), ("unmounted", "guard")):
        setup = Setup(
            user="nobody", directories=(("/var/lib", "a", 0o700, True),), binds=((str(shared / folder), "/var/lib/a"),)
        )
        process = Process(["/bin/touch", f"/var/lib/a/{name}"], {}, True, setup, Native(privileged=name != "plain"))
        context = unit_file.ServiceContext(f"{name}.service", "1", "system.slice", str(shared / "environment"), "")
        (shared / f"{name}.service").write_text(unit_file.text(process, context))
    booted = Booted(tmp_path, shared)
    try:
        booted.start()
        booted.run("sh", "-c", 'cp "$0"/*.service /etc/systemd/system', str(shared))
        for name in ("plain", "privileged"):
            assert booted.run("systemctl", "start", name).returncode == 0, booted.run("journalctl", "-u", name).stdout
            wait_until(f"the file of {name}", (shared / "data" / name).exists)
        assert booted.run("systemctl", "start", "unmounted").returncode != 0
        assert booted.run("ls", "-A", "/var/lib/a").stdout == ""
    finally:
        booted.end()
