"""Hosts cope with other versions of outside programs than those of Debian 12."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from argosy.drivers.ceph.clients.block import FEATURES
from argosy.drivers.images import engine_disk
from argosy.drivers.ingress import lego, requirements
from argosy_core.rules.ingress.address import Address
from argosy_core.rules.ingress.certificates.issuer import AcmeError
from argosy_core.rules.ingress.haproxy.config import Machine
from argosy_core.rules.ingress.proxy import ProxyError
from argosy_core.rules.ingress.records import IngressConfig
from tests.real.network.current_engine import unpacked


def install(path: Path, output: str) -> None:
    path.unlink(missing_ok=True)
    path.write_text(f"#!/bin/sh\necho '{output}'\n")
    path.chmod(0o755)


def test_the_ingress_refuses_haproxy_2_4_until_it_is_upgraded(tmp_path: Path) -> None:
    machine = Machine(Address("127.0.0.1", 0), Address("127.0.0.1", 0), "", False)
    install(tmp_path / "haproxy", "HAProxy version 2.4.22-0ubuntu0.22.04.3 2023/12/04")
    with pytest.raises(ProxyError, match="HAProxy 2.4.22 is not supported, only 2.6 or later"):
        requirements.check(machine, str(tmp_path))
    install(tmp_path / "haproxy", "HAProxy version 2.8.5")
    requirements.check(machine, str(tmp_path))


def test_lego_5_is_refused_before_an_order(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    install(tmp_path / "lego", "lego version 5.0.0 linux/amd64")
    monkeypatch.setattr(lego, "SEARCH_PATH", str(tmp_path))
    with pytest.raises(AcmeError, match="lego 5.0.0 is not supported"):
        lego.obtain(SimpleNamespace(config=IngressConfig()), "", "*.shop.test", b"", b"")


def test_a_volume_has_no_feature_that_only_the_newest_e2fsprogs_knows(tmp_path: Path) -> None:
    if not (mkfs := shutil.which("mkfs.ext4", path="/usr/sbin:/sbin")):
        pytest.skip("missing Debian packages; as root: apt-get install e2fsprogs")
    (settings := tmp_path / "mke2fs.conf").write_text("[fs_types]\next4 = {\nfeatures = extent,orphan_file\n}\n")
    command = [mkfs, "-q", "-T", "ext4", "-b", "4096", "-O", FEATURES, tmp_path / "image", "16M"]
    subprocess.run(command, env={"MKE2FS_CONFIG": str(settings)}, capture_output=True, check=True)
    listing = subprocess.check_output([Path(mkfs).with_name("tune2fs"), "-l", tmp_path / "image"], text=True)
    (features,) = (line.split()[2:] for line in listing.splitlines() if line.startswith("Filesystem features:"))
    assert sorted(features) == sorted(FEATURES.split(",")[1:])


@pytest.mark.thorough("It downloads the programs of another Debian.")
def test_old_and_new_e2fsprogs_check_each_others_volumes(tmp_path: Path) -> None:
    """Debian 11 has version 1.46, like Ubuntu 22.04."""
    root = unpacked("old-e2fsprogs", "e2fsprogs", "libext2fs2", suite="bullseye")
    old = {"PATH": f"{root}/sbin", "LD_LIBRARY_PATH": str(next(root.rglob("libext2fs.so.2")).parent)}
    old["MKE2FS_CONFIG"] = f"{root}/etc/mke2fs.conf"
    new = {"PATH": "/usr/sbin:/sbin"}

    def is_accepted(maker: dict[str, str], checker: dict[str, str], features: str) -> bool:
        subprocess.run(["mkfs.ext4", "-qF", "-b4096", "-O", features, tmp_path / "image", "16M"], env=maker, check=True)
        return subprocess.run(["e2fsck", "-fp", tmp_path / "image"], env=checker, check=False).returncode == 0

    assert is_accepted(new, old, FEATURES) and is_accepted(old, new, FEATURES)
    assert not is_accepted(new, old, "orphan_file"), "a default of later versions"


def test_images_of_the_containerd_store_are_on_containerds_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(engine_disk, "CONTAINERD_SETTINGS", settings := tmp_path / "config.toml")
    classic = {"DockerRootDir": str(tmp_path), "DriverStatus": [["Backing Filesystem", "extfs"]]}
    store = classic | {"DriverStatus": [["driver-type", "io.containerd.snapshotter.v1"]]}
    own = store | {"Containerd": {"Address": "/var/run/docker/containerd/containerd.sock"}}
    assert engine_disk.image_directory(classic) == engine_disk.image_directory(own) == str(tmp_path)
    assert engine_disk.image_directory(store) == "/var/lib/containerd"
    settings.write_text('root = "/srv/containerd"\n')
    shared = store | {"Containerd": {"Address": "/run/containerd/containerd.sock"}}
    assert engine_disk.image_directory(shared) == "/srv/containerd"
