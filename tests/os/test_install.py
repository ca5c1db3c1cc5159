"""The installer boots from an ISO image and from the network, and installs a system that boots."""

from __future__ import annotations

import filecmp
import json
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.drivers.os_image.disk import Sizes
from argosy.drivers.os_image.tools import run
from argosy.drivers.slots import verity

from ..waiting import wait_until
from . import systems
from .machine import PATIENCE_S, SERVER, Machine, Rack
from .systems import argosy

pytestmark = [pytest.mark.boots, pytest.mark.timeout(3600)]


@pytest.fixture
def rack(tmp_path: Path) -> Iterator[Rack]:
    with Rack.opened(tmp_path) as made:
        yield made


def test_the_same_inputs_give_the_same_image(image: Path, tmp_path: Path) -> None:
    assert filecmp.cmp(systems.build(tmp_path), image, shallow=False)


def test_the_system_has_its_programs_and_fits_installed_machines(system: Path) -> None:
    """Their slots have the default size, and their files belong to the accounts of 0.7.0."""
    assert verity.read(system).end <= Sizes().system
    listing = run("unsquashfs", "-ls", system, "usr/bin", "usr/sbin", "usr/lib/argosy/bin")
    programs = {Path(line).name for line in listing.splitlines()}
    assert programs >= {"docker", "lego", "rclone", "restic", "ssh", "mount.nfs", "mount.cifs", "login", "python3.11"}
    accounts = run("unsquashfs", "-cat", system, "etc/passwd", "etc/group")
    for account in ("ceph:x:64045:64045:", "haproxy:x:102:109:", "docker:x:110:", "systemd-journal:x:999:"):
        assert account in accounts


def test_the_iso_image_boots_to_a_shell_that_installs(rack: Rack, system: Path, tmp_path: Path) -> None:
    iso = tmp_path / "argosy.iso"
    argosy("os", "build", "--system", system, "--out", iso)
    machine = Machine(rack, 1, None)
    machine.start("-drive", f"id=dvd,file={iso},media=cdrom,if=none", "-device", "ide-cd,drive=dvd,bootindex=2")
    machine.expect("root@")
    machine.type("echo '#cloud-config' | argosy os install /dev/vda --user-data -; echo status=$? | tr = :")
    machine.expect("status:")
    assert "/dev/vda: installed and verified" in machine.output()


def test_a_machine_is_installed_over_the_network_unattended(rack: Rack, system: Path, tmp_path: Path) -> None:
    """It creates a cluster on a WireGuard interface, and runs containers."""
    served, tunnel = tmp_path / "argosy.pxe", tmp_path / "tunnel.conf"
    argosy("os", "build", "--system", system, "--out", served)
    tunnel.write_text(f"[Interface]\nAddress = 10.80.0.1/24\nPrivateKey = {rack.run('wg', 'genkey')}")
    user_data = argosy("cluster", "user-data", "--bootstrap", "--wireguard", tunnel, "--ssh-key", f"{rack.key}.pub")
    (served / "metal.yaml").write_text(user_data)
    install = f"curl -f http://{SERVER}/metal.yaml | argosy os install /dev/vda --name metal --user-data - && reboot"
    (served / "user-data").write_text(f"#!/bin/sh\n{install}\n")
    (served / "meta-data").write_text("instance-id: installer\n")
    (served / "vendor-data").touch()
    (served / "boot.ipxe").rename(served / "argosy.ipxe")
    (served / "boot.ipxe").write_text(
        f"#!ipxe\nset argosy-options ds=nocloud-net;s=http://{SERVER}/\nchain argosy.ipxe\n"
    )
    rack.serve(sys.executable, "-m", "http.server", "--directory", str(served), "80")
    machine = Machine(rack, 1, None)
    machine.start()
    machine.expect("metal login:")
    (row,) = wait_until("its host", lambda: json.loads(machine.ssh("sudo argosy machine list --json")), PATIENCE_S)
    assert (row["name"], row["address"], row["system"]) == ("metal", "10.80.0.1:7001", verity.read(system).root)
    machine.ssh("tar -ch /bin/echo $(ldd /bin/echo | grep -o '/[^ ]*') | sudo docker import - echo")
    assert machine.ssh("sudo docker run --rm echo /bin/echo hello") == "hello\n"
