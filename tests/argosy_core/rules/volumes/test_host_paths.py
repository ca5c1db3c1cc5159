"""The names of the volumes that replace host paths, and the rewriting of unit files for them."""

from __future__ import annotations

import pytest

from argosy.drivers.volumes.host_paths import network_share
from argosy_core.rules.apps.data.path_volumes import PathRewriter
from argosy_core.rules.volumes import host_paths, usage


def test_each_path_has_a_name_of_its_own_from_which_it_can_be_read() -> None:
    paths = ["/a/b", "/a-b", "/a_b", "/a.b", "/a/.b", "/a./b", "/a./2e", "/A/b", "/a b", "/ä/%$", "/a/..2e"]
    volumes = [host_paths.volume_of("shop", path) for path in paths]
    assert list(map(host_paths.path_of, volumes)) == paths
    for volume in volumes:
        usage.check_name(volume)
    assert not any(
        map(host_paths.path_of, ("shop.path-a", "shop.path.", "shop.path.a..2f", "shop.x.path.a", "/a.path.b"))
    )


@pytest.mark.parametrize(
    "path", ["/", "/etc/letsencrypt", "/var", "/var/lib", "/var/lib/docker/volumes", "/opt", "/root"]
)
def test_system_directories_are_refused(path: str) -> None:
    assert "system directory" in host_paths.refusal("shop", path)
    assert not host_paths.refusal("shop", "/var/lib/postgresql")


def test_a_path_that_shares_its_pin_with_a_converted_one_stays_pinned() -> None:
    text = (
        "[Container]\nVolume=/a/b/:/1:ro,create,rshared\nVolume=/a-b:/2\n[X-Argosy]\nWithVolumes=shop.path-a-b shop.c\n"
    )
    rewritten = PathRewriter("shop", {"/a/b"}, [text]).rewrite(text)
    assert rewritten == (
        "[Container]\nVolume=shop.path.a.b:/1:ro,nocopy\nVolume=/a-b:/2\n"
        "[X-Argosy]\nWithVolumes=shop.path-a-b shop.path.a.b shop.c\n"
    )


def test_network_shares_are_found_above_and_below_a_directory() -> None:
    table = "/dev/a / ext4 rw 0 0\nnas:/ /mnt/my\\040nas nfs4 rw 0 0\n/dev/b /mnt/my\\040nas/disk xfs rw 0 0\n"
    found = [network_share(path, table) for path in ("/mnt/my nas/x", "/mnt", "/mnt/my nas/disk/x", "/mnt/my")]
    assert found == ["/mnt/my nas", "/mnt/my nas", "", ""]
