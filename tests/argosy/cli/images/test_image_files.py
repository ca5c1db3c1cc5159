"""What the client reads for images: archives of ``docker save``, and ``.build`` files."""

from __future__ import annotations

from compression import zstd
from pathlib import Path
from unittest.mock import patch

import pytest

from actors.images.pins import named_images, with_pins
from actors.operator.arguments import DropIn, UnitFile
from argosy.cli.images.archive import open_archive
from argosy.cli.images.docker import ImageError
from argosy.cli.images.platforms import DefaultPlatform
from argosy.cli.units.files import FileReader
from argosy_core.rules.images import manifest
from argosy_core.rules.unitfile import parser, syntax
from argosy_core.rules.unitfile.container import build_file
from argosy_core.rules.unitfile.container.words import Findings

from ....image_archives import tar_of, write_archive
from ....mock_session import mock_session

LAYERS = [b"base" * 100, b"top", b"base" * 100]


def test_both_layouts_give_the_same_image(tmp_path: Path) -> None:
    digests = set()
    for is_oci in (False, True):
        with open_archive(write_archive(tmp_path / "image", LAYERS, is_oci=is_oci), "web") as archive:
            digests.add(archive.digest)
            for digest in archive.blobs:
                assert manifest.digest_of(b"".join(data for _, data, _ in archive.parts(digest, 64))) == digest
            assert (archive.platform, len(archive.blobs)) == ("linux/amd64", 4)
    assert len(digests) == 1


@pytest.mark.parametrize(
    ("data", "error"),
    [
        (b"", "not a whole archive"),
        (tar_of({"manifest.json": b"x" * 2000})[:1000], "not a whole archive"),
        (tar_of({"etc/passwd": b""}), "it has no file manifest.json"),
        (tar_of({"manifest.json": "manifest.json"}), "cannot be read"),
        (tar_of({"manifest.json": b"{}"}), "manifest.json: Expected `array`"),
        (
            tar_of({"manifest.json": b'[{"Config": "a", "RepoTags": ["a:1"]}, {"Config": "b"}]'}),
            "not have web, but a:1",
        ),
    ],
    ids=range(6),
)
def test_another_file_is_refused(tmp_path: Path, data: bytes, error: str) -> None:
    (tmp_path / "image").write_bytes(data)
    with pytest.raises(ImageError, match=error), open_archive(tmp_path / "image", "web"):
        pass


def read(lines: str) -> build_file.BuildFile:
    return build_file.read("web.build", syntax.read("", f"[Build web.build]\n{lines}\n").settings, Findings())


@pytest.mark.parametrize(
    ("lines", "context", "file"),
    [
        ("File=src/Containerfile", "src", "src/Containerfile"),
        ("File=src/Containerfile\nSetWorkingDirectory=unit", ".", "src/Containerfile"),
        ("File=Dockerfile.dev\nSetWorkingDirectory=../src", "../src", "../src/Dockerfile.dev"),
        ("SetWorkingDirectory=/src/100%%", "/src/100%", ""),
        ("SetWorkingDirectory=https://git.test/a.git\nFile=b/Dockerfile", "https://git.test/a.git", "b/Dockerfile"),
    ],
)
def test_the_context_of_a_build(lines: str, context: str, file: str) -> None:
    assert read(lines) == build_file.BuildFile(["localhost/web"], context, file, [])


def test_keys_become_options() -> None:
    found = read('File=f\nImageTag=a:1\nImageTag=b\nBuildArg="A=1 2" B=$C\nArch=aarch64\nPodmanArgs=--ssh default')
    assert found.tags == ["a:1", "b"]
    assert found.options == ["--build-arg=A=1 2", "--build-arg=B=$C", "--platform=linux/arm64", "--ssh=default"]


@pytest.mark.parametrize(
    ("lines", "error"),
    [
        ("ImageTag=web", "needs a File= or a SetWorkingDirectory="),
        ("File=f\nImageTag=Web", "is not an image"),
        ("File=f\nVolume=/a:/b", "docker build has no such option"),
        ("File=f\nPodmanArgs=--output=/x", "PodmanArgs=--output is not supported"),
        ("File=f\nTraget=x", "unknown key in .Build."),
    ],
)
def test_an_invalid_build_file_is_reported_with_its_container(tmp_path: Path, lines: str, error: str) -> None:
    (tmp_path / "web.build").write_text(f"[Build]\n{lines}\n")
    (tmp_path / "web.container").write_text("[Container]\nImage=web.build\n")
    text, origins = FileReader().read(str(tmp_path / "web.container")).merged()
    with pytest.raises(syntax.UnitFileError, match=error):
        parser.check("web.service", text, "web.container", origins)


def test_instances_with_drop_ins_get_their_own_pins() -> None:
    own = {"2": [DropIn("z.conf", "[Container]\nImage=two\n")], "3": [DropIn("z.conf", "[Container]\nImage=x:%i\n")]}
    file = UnitFile("web@.container", "[Container]\nImage=one\n", instances=own)
    text = with_pins(file, named_images(file), lambda named: named.image and f"{named.image}:pinned").merged()[0]
    specs = [parser.load_as(f"web@{number}.service", text, parser.Dialect.CURRENT) for number in (1, 2, 3)]
    assert [spec.container.image for spec in specs] == ["one:pinned", "two:pinned", "x:3"]


def test_layers_may_be_compressed_with_zstd_in_several_frames(tmp_path: Path) -> None:
    with patch("gzip.compress", lambda data, mtime: zstd.compress(data[:100]) + zstd.compress(data[100:])):
        packed = write_archive(tmp_path / "zstd", LAYERS, is_oci=True)
    with open_archive(packed, "web") as archive, open_archive(write_archive(tmp_path / "tar", LAYERS), "web") as plain:
        assert archive.digest == plain.digest
        assert all(list(archive.parts(digest, 64)) == list(plain.parts(digest, 64)) for digest in plain.blobs)


@pytest.mark.parametrize(
    ("engine", "machines", "line", "options"),
    [
        ("linux/arm64", ["x86-64"], "", ["--platform=linux/amd64"]),
        ("linux/amd64", ["arm64"], "", ["--platform=linux/arm64"]),
        ("linux/amd64", ["x86-64"], "", []),
        ("linux/arm64", ["arm64", "x86-64"], "", []),
        ("linux/arm64", ["x86-64"], "Arch=386", ["--platform=linux/386"]),
        ("", ["x86-64"], "", []),
    ],
)
def test_a_build_is_for_the_machines(engine: str, machines: list[str], line: str, options: list[str]) -> None:
    session = mock_session(try_call=lambda _: {"images": [], "architectures": machines})
    with (
        patch("argosy.cli.images.docker.native_platform", lambda: engine),
        patch.dict("os.environ", DOCKER_DEFAULT_PLATFORM=""),
    ):
        assert DefaultPlatform(session, "shop").applied(read(f"File=Dockerfile\n{line}")).options == options


@pytest.mark.parametrize(("machines", "options"), [(["arm64", "x86-64"], ["--platform=linux/amd64"]), (["arm64"], [])])
def test_a_build_keeps_the_deployed_platform_while_a_machine_has_it(machines: list[str], options: list[str]) -> None:
    answer = {"images": [], "architectures": machines, "deployed_platforms": ["linux/amd64"]}
    with (
        patch("argosy.cli.images.docker.native_platform", lambda: "linux/arm64"),
        patch.dict("os.environ", DOCKER_DEFAULT_PLATFORM=""),
    ):
        assert (
            DefaultPlatform(mock_session(try_call=lambda _: answer), "shop").applied(read("File=f")).options == options
        )
