"""A container takes ``.volume`` and ``.image`` files, and relative paths, from its directory."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.cli.units.files import FileReader, read_file, read_files
from argosy.control.rights import Forbidden, check_change
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.unitfile import dialect, parser
from argosy_core.rules.unitfile.spec import UnitSpec

from ....argosy_core.rules.container.requests import start

Output = pytest.CaptureFixture[str]


@pytest.fixture(autouse=True)
def _in_an_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def write(name: str, *lines: str) -> None:
    path = Path(name)
    path.parent.mkdir(exist_ok=True)
    section = path.parent.name.split(".")[-2] if path.suffix == ".conf" else path.suffix[1:]
    path.write_text("\n".join((f"[{section.title()}]", *lines)))


def stored(*lines: str, name: str = "web.container") -> str:
    write(name, "Image=app", *lines)
    return dialect.marked(read_file(name).merged()[0])


def spec(*lines: str) -> UnitSpec:
    return parser.load("web.service", stored(*lines))[0]


def run(*lines: str) -> ContainerRun:
    return start(spec(*lines))


def verified(name: str) -> list[str]:
    file = FileReader().read(name)
    text, origins = file.merged()
    return [str(problem) for problem in parser.verify(file.name, text, file.path, origins)[0]]


def test_a_volume_file_is_a_named_volume() -> None:
    write("data.volume")
    write("logs.volume", "VolumeName=logs", "Label=a=1", "User=7", "[Install]", "WantedBy=default.target")
    write("logs.volume.d/10.conf", "Copy=no")
    lines = ("Volume=data.volume:/a:ro", "Mount=src=logs.volume,dst=/b")
    assert spec(*lines).volumes == ("systemd-data", "logs")
    found = run(*lines)
    options = {"NoCopy": True, "Labels": {"a": "1"}}
    assert found.create["HostConfig"]["Mounts"] == [
        {"Type": "volume", "Source": "systemd-data", "Target": "/a", "ReadOnly": True},
        {"Type": "volume", "Source": "logs", "Target": "/b", "ReadOnly": False, "VolumeOptions": options},
    ]
    assert [(volume.name, volume.uid, volume.gid) for volume in found.preparation.owned_volumes] == [("logs", 7, -1)]


def test_each_instance_has_a_volume_of_a_template() -> None:
    write("data@.volume")
    text = stored("Volume=data@.volume:/a", name="web@.container")
    assert parser.load_shared("web@x.service", text).volumes == ("systemd-data-x",)


@pytest.mark.parametrize(
    ("lines", "options"),
    [
        ("Device=nas:/a Type=nfs Options=ro", {"device": "nas:/a", "type": "nfs", "o": "ro,addr=nas"}),
        ("Device=/srv/a Type=bind", {"device": "/srv/a", "type": "none", "o": "bind"}),
        ("Device=tmpfs Type=tmpfs User=5", {"device": "tmpfs", "type": "tmpfs", "o": "uid=5"}),
    ],
)
def test_the_data_of_a_device_is_not_the_clusters(lines: str, options: dict[str, str]) -> None:
    write("data.volume", *lines.split())
    (mount,) = run("Volume=data.volume:/a").create["HostConfig"]["Mounts"]
    assert mount["VolumeOptions"]["DriverConfig"] == {"Name": "local", "Options": options}
    assert spec("Volume=data.volume:/a").volumes == ()


def test_an_image_file_says_what_is_pulled_and_how() -> None:
    write("app.image", "Image=r.example/app:1", "Arch=arm", "Variant=v7", "Retry=5")
    source = run("Image=app.image").source
    assert (source.image, source.platform, source.pull, source.retries) == (
        "r.example/app:1",
        "linux/arm/v7",
        "newer",
        5,
    )
    assert run("Image=app.image", "Pull=never").source.pull == "never"


def test_relative_paths_are_below_the_directory_of_the_file(tmp_path: Path, capsys: Output) -> None:
    text = stored("Volume=./a:/a", "Mount=type=bind,src=../b,dst=/b", "EnvironmentFile=e", name="50%n $$/web.container")
    found = parser.load("web.service", text)[0].container
    assert found is not None
    folder = tmp_path / "50%n $$"
    assert [mount["Source"] for mount in found.volumes + found.mounts] == [f"{folder}/a", f"{tmp_path}/b"]
    assert found.environment_files == [(f"{folder}/e", False)]
    note = capsys.readouterr().err
    assert "its relative paths are below" in note and "File= in [X-Argosy] ships" in note
    assert str(tmp_path) not in stored("Volume=/a:/a")


def test_problems_have_their_place_in_the_file() -> None:
    write("data.volume", "Copy=yes", "Devise=/a")
    write("app.image", "Image=app", "Creds=a:b")
    stored("Volume=data.volume:/a")
    (problem,) = verified("web.container")
    assert problem == "data.volume:3:8: Devise: unknown key in [Volume] (did you mean Device?)"
    assert verified("data.volume") == [problem]
    assert "use 'argosy registry login'" in verified("app.image")[0]


def test_they_are_submitted_with_their_containers(capsys: Output) -> None:
    write("data.volume")
    write("other.volume")
    stored("Volume=data.volume:/a")
    assert [file.name for file in read_files(["data.volume", "web.container"])] == ["web.container"]
    assert [file.name for file in read_files(["."], with_folders=True)] == ["web.container"]
    assert capsys.readouterr().err.endswith(": other.volume\n")
    with pytest.raises(SystemExit):
        read_files(["other.volume"])
    assert "a part of the containers that name it" in capsys.readouterr().err


def test_an_operator_cannot_change_them() -> None:
    write("data.volume")
    before = stored("Volume=data.volume:/a")
    check_change("web.service", before, stored("Volume=data.volume:/a", "Image=other"))
    write("data.volume", "Device=/", "Type=bind")
    with pytest.raises(Forbidden, match="Device="):
        check_change("web.service", before, stored("Volume=data.volume:/a"))


@pytest.mark.parametrize(("suffix", "reason"), [("kube", "Kubernetes"), ("artifact", "OCI")])
def test_quadlets_other_files_are_refused_with_the_reason(suffix: str, reason: str, capsys: Output) -> None:
    write(f"a.{suffix}")
    with pytest.raises(SystemExit):
        read_files([f"a.{suffix}"])
    assert reason in capsys.readouterr().err
