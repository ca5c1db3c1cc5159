"""A machine gives each private key to whoever must read it, and changes no other file."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from argosy.drivers.containers.mounts.private_keys import protect
from argosy_core.rules.container.arguments import ContainerRun, ImageSource, Preparation
from argosy_core.rules.unitfile.container.private_keys import PrivateKey

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
PATH = "/certs/key"


@pytest.fixture
def file(tmp_path: Path) -> Path:
    (tmp_path / "key").touch()
    (tmp_path / "key").chmod(0o644)
    return tmp_path / "key"


def apply(folder: Path, key: PrivateKey, user: str = "", **options: list[str]) -> list[str]:
    preparation = Preparation(shipped=((str(folder), "/certs"),), private_keys=(key,))
    run = ContainerRun({"HostConfig": options}, ImageSource("app", "never", 0, 0, None), preparation=preparation)
    return list(protect(run, user, {"/volume": str(folder)}, lambda _: "app:x:50:51::/:/bin/sh\n"))


def access(file: Path) -> str:
    status = file.stat()
    return f"{status.st_mode & 0o777:o} {status.st_uid}:{status.st_gid}"


@pytest.mark.parametrize(
    ("key", "user", "options", "expected"),
    [
        (PrivateKey(PATH, "0400", 9, 9), "", {}, "400 9:9"),
        (PrivateKey(PATH, "0640", 9, 9), "app", {}, "600 50:51"),
        (PrivateKey(PATH, "0640", 0, 9), "app", {"GroupAdd": ["9"]}, "640 0:9"),
        (PrivateKey(PATH, "0600", fallback="all"), "app", {}, "600 50:51"),
        (PrivateKey(PATH, "0600", reader="app", fallback="all"), "", {}, "600 50:51"),
        (PrivateKey(PATH, "0600", reader="absent", fallback="all"), "", {}, "644 0:0"),
        (PrivateKey(PATH, "0600", 9, 9, reader="0"), "", {}, "600 9:9"),
        (PrivateKey(PATH, "0600", 9, 9, reader="0"), "", {"CapDrop": ["ALL"]}, "600 0:0"),
    ],
)
def test_the_service_can_always_read_it(
    file: Path, key: PrivateKey, user: str, options: dict[str, list[str]], expected: str
) -> None:
    apply(file.parent, key, user, **options)
    assert access(file) == expected


@pytest.mark.parametrize("path", ["/certs/link/key", "/volume/key", "/certs/missing", "/certs"])
def test_links_and_other_mounts_are_left_alone(file: Path, path: str) -> None:
    file.with_name("link").symlink_to(file.parent)
    assert "has no effect" in apply(file.parent, PrivateKey(path, "0600", 9, 9))[0]
    assert access(file) == "644 0:0"


def test_another_service_keeps_a_shared_file(file: Path) -> None:
    file.chmod(0o600)
    other = file.with_name("other")
    other.hardlink_to(file)
    apply(file.parent, PrivateKey(PATH), "app")
    assert (access(file), access(other)) == ("600 50:51", "600 0:0")
