"""The parts of the Debian package: its pins, their download, and its format."""

from __future__ import annotations

import hashlib
import re
import subprocess
import threading
import tomllib
import zipfile
from collections.abc import Iterator
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path

import pytest
from rattler import Channel, Config

from argosy.cli.provision import deb, downloads, package, runtime
from argosy.cli.provision.deb import File, PackageError
from argosy.drivers.os_image.payload import DOWNLOADERS

from ....test_tidy import ROOT

CONTROL = {"control": File(b"Package: argosy\nVersion: 1.2\nArchitecture: arm64\nMaintainer: m\nDescription: d\n")}


@pytest.mark.parametrize("architecture", package.ARCHITECTURES)
def test_machines_get_the_versions_that_are_tested(architecture: str) -> None:
    """Otherwise run `make lock`."""
    sources = downloads.pinned((ROOT / "deploy/debian/sources.lock").read_text(), architecture)
    assert all(
        re.fullmatch(r"[^/]+\.whl|conda-forge/[^/]+/[^/]+\.conda|debian/\w+/pool/.+\.deb", one.name) for one in sources
    )
    assert sum(bool(re.match(r"restic[-_]0\.18\.", one.path.name)) for one in sources) == 1
    wheels = dict(one.path.name.lower().split("-")[:2] for one in sources if one.path.suffix == ".whl")
    tested = dict(line.split("==") for line in (ROOT / "constraints.txt").read_text().lower().replace("-", "_").split())
    assert wheels.items() <= tested.items()
    needed = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    assert {re.split("[<>=]", text)[0].lower() for text in needed} - DOWNLOADERS <= {
        name.replace("_", "-") for name in wheels
    } | wheels.keys()


@pytest.fixture
def source(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[downloads.Source]:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("no_proxy", "*")
    with HTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=tmp_path)) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        mirror = f'[mirrors]\n"{Channel("conda-forge").base_url}" = ["http://127.0.0.1:{server.server_port}/"]'
        monkeypatch.setattr(Config, "load_from_default_locations", lambda _: Config.from_toml(mirror))
        yield downloads.Source(hashlib.sha256(b"pinned").hexdigest(), "conda-forge/a.conda")
        server.shutdown()


def test_a_package_that_has_left_debians_mirror_comes_from_its_archive(source, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(downloads, "_DEBIAN", (f"{tmp_path.as_uri()}/mirror", f"{tmp_path.as_uri()}/{{time}}"))
    pinned = downloads.Source(source.sha256, "debian/2027/pool/a.deb")
    with pytest.raises(PackageError, match="mirror/pool/a.deb.*2027/pool/a.deb.*--package"):
        downloads.fetch([pinned], print)
    downloads.keep(tmp_path / "2027/pool/a.deb", b"other")
    with pytest.raises(PackageError, match="digest"):
        downloads.fetch([pinned], print)
    downloads.keep(tmp_path / "2027/pool/a.deb", b"pinned")
    downloads.fetch([pinned], print)
    assert pinned.path.read_bytes() == b"pinned"


def test_only_the_pinned_content_is_used(source: downloads.Source, tmp_path: Path) -> None:
    with pytest.raises(PackageError, match="404.*--package"):
        downloads.fetch([source], print)
    (tmp_path / "a.conda").write_bytes(b"other")
    with pytest.raises(PackageError, match="digest"):
        downloads.fetch([source], print)
    assert not source.path.exists()
    (tmp_path / "a.conda").write_bytes(b"pinned")
    downloads.keep(source.path, b"damaged")
    downloads.fetch([source], print)
    assert source.path.read_bytes() == b"pinned"
    downloads.fetch([source], pytest.fail)


@pytest.mark.thorough("It downloads a wheel.")
def test_pip_fetches_the_pinned_wheel_of_another_platform(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {"XDG_CACHE_HOME": tmp_path / "cache", "PIP_NO_INDEX": 1, "PIP_FIND_LINKS": tmp_path}.items():
        monkeypatch.setenv(name, str(value))
    with zipfile.ZipFile(wheel := tmp_path / "a-1-cp39-abi3-manylinux_2_28_aarch64.whl", "w") as archive:
        archive.writestr("a-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: a\nVersion: 1\n")
        archive.writestr("a-1.dist-info/WHEEL", "Wheel-Version: 1.0\n")
    with pytest.raises(PackageError, match="HASHES"):
        downloads.fetch([downloads.Source("0" * 64, wheel.name)], print)
    downloads.fetch([source := downloads.Source(hashlib.sha256(wheel.read_bytes()).hexdigest(), wheel.name)], print)
    assert source.path.read_bytes() == wheel.read_bytes()


def test_dpkg_reads_our_packages_and_we_read_its(tmp_path: Path) -> None:
    data = {"opt/run": File(b"odd", 0o755), "opt/link": File(link="run"), "opt/" + "long/" * 40 + "name": File()}
    (tmp_path / "ours.deb").write_bytes(deb.pack(CONTROL, data))
    subprocess.run(["dpkg-deb", "--raw-extract", "ours.deb", "root"], cwd=tmp_path, check=True)
    subprocess.run(["dpkg-deb", "--build", "root", "theirs.deb"], cwd=tmp_path, check=True)
    assert deb.unpack(tmp_path / "theirs.deb", "data") == data
    assert package.describe(tmp_path / "theirs.deb") == package.Description("1.2", "arm64", "")


def test_other_files_are_refused(tmp_path: Path) -> None:
    for content in (b"", b"<html>", deb.pack(CONTROL, {})[:-9], deb.pack({"control": File(b"Package: vim\n")}, {})):
        (tmp_path / "a.deb").write_bytes(content)
        with pytest.raises(PackageError, match="a.deb is (not a complete|a package of vim)"):
            package.describe(tmp_path / "a.deb")


def test_relocation_keeps_the_offsets_in_a_program() -> None:
    moved = runtime.relocate(b"-L/a/placeholder/x:/a/placeholder\0next", b"/a/placeholder", is_binary=True)
    assert moved == b"-L/opt/argosy/x:/opt/argosy" + bytes(7) + b"next"


def test_neither_passwords_beside_examples_nor_foreign_modules_reach_a_machine() -> None:
    own, foreign = "a.cpython-315-x86_64-linux-gnu.so", "a.cpython-313-x86_64-linux-gnu.so"
    program = dict.fromkeys(("a.py", own, foreign, "argosy/cli/example_files/wordpress/.env"), File())
    assert set(package.runnable(program, "amd64")) == {"a.py", own}
    assert set(package.runnable(program, "arm64")) == {"a.py"}


def test_a_checkout_from_windows_has_the_same_files(tmp_path: Path) -> None:
    root = Path(package.__file__).parents[3]
    names = ["deploy/debian/postinst", "deploy/argosy.service", "argosy/cli/main.py", "docs/images/console-unit.png"]
    checkout = ["git", "-c", "core.autocrlf=true", "checkout-index", f"--prefix={tmp_path}/", *names]
    subprocess.run(checkout, cwd=root, check=True)
    for name in names:
        assert (tmp_path / name).read_bytes() == subprocess.check_output(["git", "show", f":{name}"], cwd=root)


def test_no_script_of_the_package_has_carriage_returns() -> None:
    name = "argosy/cli/deploy_files/debian/postinst"
    assert package.runnable({name: File(b"#!/bin/sh\r\n", 0o755)}, "amd64") == {name: File(b"#!/bin/sh\n", 0o755)}
