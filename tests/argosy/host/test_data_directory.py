"""No member starts empty on a directory that has data."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.cli import etcd
from argosy.cli.etcd_flags.parsing import parse
from argosy.host import process
from argosy.host.config import HostConfig
from argosy.host.data_directory import RESTORING, check_data
from argosy.host.etcd_data.directory import IMPORTED, fingerprint
from argosy.host.membership import HostError

SEGMENT = "0000000000000000-0000000000000000.wal"


def make(path: Path, content: bytes = b"x") -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


@pytest.mark.parametrize("file", ["member/snap/db", f"member/wal/{SEGMENT}", "snap/db", f"wal/{SEGMENT}"])
def test_both_programs_refuse_data_of_etcd_and_write_nothing(file: str, tmp_path: Path) -> None:
    make(tmp_path / file)
    before = sorted(tmp_path.rglob("*"))
    command = f"argosy cluster snapshot restore {tmp_path} --data-dir {tmp_path} --name one "
    with pytest.raises(HostError, match=command + "--initial-advertise-peer-urls http://localhost:2380"):
        etcd.run(parse(["--data-dir", str(tmp_path), "--name", "one"], {}))
    with pytest.raises(HostError, match=command + "--transport 127.0.0.1:7001"):
        process.run(HostConfig(name="one", data_dir=str(tmp_path), bootstrap=True))
    assert sorted(tmp_path.rglob("*")) == before


def test_a_log_of_etcd_in_another_directory_is_refused(tmp_path: Path) -> None:
    make(tmp_path / "log" / SEGMENT)
    with pytest.raises(HostError, match="--wal-dir"):
        check_data(tmp_path / "data", [], str(tmp_path / "log"))


def test_a_member_that_the_previous_release_started_there_is_warned(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    make(tmp_path / "member/snap/db")
    make(tmp_path / "host.json")
    check_data(tmp_path, [])
    assert "data of etcd that this member does not serve" in caplog.text


def test_imported_data_may_stay_until_etcd_runs_on_it_again(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    make(tmp_path / "member/snap/db")
    make(tmp_path / "host.json")
    make(tmp_path / IMPORTED, fingerprint(tmp_path / "member"))
    check_data(tmp_path, [])
    assert not caplog.text
    make(tmp_path / "member/snap/db", b"y")
    with pytest.raises(HostError, match="since it was imported"):
        check_data(tmp_path, [])


def test_half_of_a_restore_is_refused(tmp_path: Path) -> None:
    make(tmp_path / RESTORING)
    with pytest.raises(HostError, match="run it again"):
        check_data(tmp_path, [])
