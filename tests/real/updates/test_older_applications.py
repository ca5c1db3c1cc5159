"""Secrets, volumes, applications and backups of each earlier release, with Docker and restic.

That release's host and commands write them. Then the host is stopped, and started in this version.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from argosy_core.rules.version import is_older

from ...previous import RELEASES
from ...waiting import wait_until
from ..apps.project import Project
from ..network import images
from ..network.site import Site, missing
from .older_site import older_site

_MISSING = missing() or ("" if shutil.which("restic") else "as root: apt-get install restic")
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING), pytest.mark.timeout(900)]

CONTAINER = f"[Container]\nImage={images.MUSL}\nExec=sleep 100000\nStopTimeout=1\n"


def read(site: Site, unit: str, script: str) -> str:
    def attempt():
        done = site.inside(unit, "sh", "-ec", script)
        return not done.returncode and done

    return wait_until(f"{script} in {unit}", attempt).stdout.strip()


def set_secret(site: Site, name: str, value: str) -> None:
    (site.folder / "secret").write_text(value)
    site.ok("secret", "set", name, "--file", str(site.folder / "secret"))


def store_secret(site: Site) -> Callable[[], None]:
    set_secret(site, "password", "s3cret £")
    site.submit({"reader.container": CONTAINER + "Secret=password\n"})

    def check() -> None:
        site.ok("unit", "start", "reader")
        assert read(site, "reader", "cat /run/secrets/password") == "s3cret £"

    return check


def write_random(site: Site, unit: str, file: str) -> str:
    """Fill a file in a container, and return its checksum."""
    return read(site, unit, f"head -c 300000 /dev/urandom > {file}; sha256sum {file}")


def store_volume(site: Site, version: str) -> Callable[[], None]:
    """Since 0.2.0, the volume also has a backup."""
    repository = str(site.folder / "volume-backups")
    has_backup = not is_older(version, "0.2.0")
    site.submit({"keeper.container": CONTAINER + "Volume=data:/data\n"})
    site.ok("unit", "start", "keeper")
    saved = write_random(site, "keeper", "/data/file")
    set_secret(site, "restic-password", "hunter2")
    if has_backup:
        site.ok("volume", "backup", "data", repository)
    latest = write_random(site, "keeper", "/data/file")

    def check() -> None:
        site.ok("unit", "restart", "keeper")
        assert read(site, "keeper", "sha256sum /data/file") == latest
        assert [row["machine"] for row in site.json("volume", "list") if row["volume"] == "data"] == ["h1"]
        if has_backup:
            assert len(site.json("volume", "backups", "data", repository)) == 1
            site.ok("volume", "restore", "data", repository)
            assert read(site, "keeper", "sha256sum /data/file") == saved

    return check


def store_application(site: Site, version: str) -> Callable[[], None]:
    """The application has two releases. Since 0.4.0, it also has a backup of the second."""
    vault = Project(site, "vault")
    repository = str(site.folder / "app-backups")
    has_backup = not is_older(version, "0.4.0")
    for edition in "12":
        vault.deploy(EDITION=edition, TOKEN=f"token-{edition}")
    saved = write_random(site, "vault-web", "/rows/file")
    if has_backup:
        vault.run(0, "backup", repository)
    latest = write_random(site, "vault-web", "/rows/file")
    containers = vault.containers()

    def state() -> list[str]:
        return vault.read("web", "echo $EDITION; cat /run/secrets/token; echo; sha256sum /rows/file").splitlines()

    def check() -> None:
        assert [row["release"] for row in json.loads(vault.run(0, "releases", "--json"))] in ([1, 2], [2, 1])
        assert vault.status()["release"] == 2
        assert (vault.containers(), state()) == (containers, ["2", "token-2", latest])
        vault.run(0, "rollback")
        assert state() == ["1", "token-1", latest]
        vault.deploy(EDITION="3", TOKEN="token-3")
        assert state() == ["3", "token-3", latest]
        if has_backup:
            assert len(json.loads(vault.run(0, "backups", "--json"))) == 1
            vault.run(0, "restore", repository)
            assert state() == ["2", "token-2", saved]

    return check


@pytest.mark.parametrize("version", RELEASES)
def test_secrets_volumes_applications_and_backups_of_an_older_release_work(tmp_path: Path, version: str) -> None:
    with older_site(tmp_path, RELEASES[version]) as site:
        checks = [store_secret(site), store_volume(site, version)]
        if not is_older(version, "0.3.0"):
            checks.append(store_application(site, version))
        site.upgrade()
        for check in checks:
            check()
