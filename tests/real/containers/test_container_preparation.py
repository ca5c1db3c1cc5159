"""What Podman does for a container and the Docker Engine does not, and the forms of Quadlet in a real engine."""

from __future__ import annotations

import io
import os
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.drivers.containers.mounts import anchors
from argosy.drivers.units.labels import kill_marked
from argosy_core.rules.unitfile.container import companions
from argosy_core.rules.workloads import Ended, Failed

from ...waiting import wait_until
from ..engine import BUSYBOX, EngineHere, missing
from .test_containers import Host, all_containers

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing() or "everything is there")]
FILES = {"etc/passwd": b"app:x:70:71::/:/bin/sh\n", "run/app/note": b"from the image\n"}


@pytest.fixture(scope="module")
def engine(shared_engine: EngineHere) -> EngineHere:
    """With an image that has a user, an entrypoint and files in /run."""
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        tar.add(BUSYBOX.resolve(), "bin/busybox")
        for name, content in FILES.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    with shared_engine.client() as client:
        changes = ["USER app", 'ENTRYPOINT ["/missing"]']
        client.import_image_from_data(data.getvalue(), repository="argosy.test/app", tag="1", changes=changes)
    return shared_engine


@pytest.fixture
def host(engine: EngineHere, tmp_path: Path) -> Iterator[Host]:
    made = Host(engine, tmp_path / "machine")
    yield made
    made.end()
    kill_marked(str(made.base))
    engine.remove_all()


def output(host: Host, script: str, *lines: str) -> list[str]:
    """What a script prints in a container; ``b`` runs a program of busybox."""
    unit = host.unit()
    command = f"Exec=/bin/busybox sh -ec 'b() {{ /bin/busybox \"$@\"; }}; {script}'"
    unit.run("Image=argosy.test/app:1", "Entrypoint=", command, *lines)
    (end,) = wait_until("the end", lambda: unit.seen(Ended) or unit.seen(Failed))
    assert end == Ended("start.0", True, 0), unit.log()
    return unit.log()


def test_a_read_only_container_keeps_the_files_in_run_and_runs_programs_in_tmp(host: Host, engine: EngineHere) -> None:
    script = (
        'b cat /run/app/note; b cp /bin/busybox /tmp; /tmp/busybox grep -c "^tmpfs /tmp" /proc/mounts; b touch /run/a'
    )
    assert output(host, script, "ReadOnly=yes", "User=0") == ["from the image", "1"]
    with engine.client() as client:
        wait_until("nothing to be left", lambda: not all_containers(engine) and not client.volumes()["Volumes"])


def test_the_option_u_gives_a_tree_to_the_images_user_and_follows_no_link(host: Host, tmp_path: Path) -> None:
    (tmp_path / "data/inner").mkdir(parents=True)
    (tmp_path / "outside").touch()
    (tmp_path / "data/link").symlink_to(tmp_path / "outside")
    assert output(host, "b touch /a/inner/x /b/x; b id -u", f"Volume={tmp_path}/data:/a/:U", "Volume=vol:/b:U") == [
        "70"
    ]
    owners = [(path.stat().st_uid, path.stat().st_gid) for path in (tmp_path / "data/inner", tmp_path / "outside")]
    assert owners == [(70, 71), (0, 0)]


def test_the_option_u_refuses_a_source_that_a_container_has_replaced_with_a_link(host: Host, tmp_path: Path) -> None:
    (tmp_path / "outside").mkdir()
    (tmp_path / "data").symlink_to(tmp_path / "outside")
    os.lchown(tmp_path / "data", 70, 71)
    unit = host.unit()
    unit.run("Exec=true", "User=70", f"Volume={tmp_path}/data:/a:U")
    unit.await_(Failed)
    assert "does not follow a symbolic link" in unit.log()[0]
    assert (tmp_path / "outside").stat().st_uid == 0


def test_volumes_are_created_as_their_files_say(host: Host, engine: EngineHere, tmp_path: Path) -> None:
    (tmp_path / "note").write_text("from the device\n")
    own = companions.embedded("own.volume", "[Volume]\nUser=70\nLabel=a=1")
    device = companions.embedded("device.volume", f"[Volume]\nDevice={tmp_path}\nType=bind\nOptions=ro")
    lines = ("User=0", "Volume=own.volume:/a", "Volume=device.volume:/b", own, device)
    assert output(host, "b stat -c %%u /a; b cat /b/note", *lines) == ["70", "from the device"]
    with engine.client() as client:
        assert client.inspect_volume("systemd-own")["Labels"] == {"a": "1"}

        def only_anchor() -> list[str]:
            found = client.containers(all=True)
            return [one["Id"] for one in found] if all(anchors.UNIT in one["Labels"] for one in found) else []

        for anchor in wait_until("only the anchor of the volumes to be left", only_anchor):
            client.remove_container(anchor)
        for name in ("systemd-own", "systemd-device"):
            client.remove_volume(name)


def test_the_engine_takes_the_other_translations(host: Host) -> None:
    lines = (
        "AddDevice=-/dev/argosy-missing -/dev/null:/dev/other",
        "Mask=/etc/passwd",
        "Unmask=/proc/sys",
        "Annotation=a=1",
        "UserNS=host",
        "Tmpfs=/t:size=8m",
        "StopSignal=SIGRTMIN+3",
        "StopTimeout=-1",
        "[Service]\nLimitNOFILE=77\nLimitAS=4G\nMemoryMax=64M\nCPUWeight=50",
    )
    script = "test -c /dev/other; b cat /etc/passwd; b cp /bin/busybox /t; /t/busybox true; ulimit -n; ulimit -v"
    assert output(host, script, *lines) == ["77", str(4 * 2**20)]
