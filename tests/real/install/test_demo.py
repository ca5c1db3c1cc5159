"""The demos work when Argosy is installed outside the checkout, and print plain lines into a pipe."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from ...test_tidy import ROOT
from ...waiting import PATIENCE_S, wait_until
from ...wheels import build_wheel, install
from ..cluster import Cluster, alive, argosy_command, environment, port_offset, processes_of, run_argosy, running
from ..engine import missing

CLUSTER = "my demo"


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The program ``argosy`` of a wheel, installed at a path that needs quoting."""
    folder = tmp_path_factory.mktemp("installed")
    return install(build_wheel(folder), folder / "it's 100% café")


@pytest.fixture(scope="module")
def one_machine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(tmp_path_factory.mktemp("cluster"), 1) as made:
        yield made


def play(program: Path, folder: Path, *words: str, **variables: str) -> subprocess.CompletedProcess[str]:
    """Run a demo to its end, in a folder that has a Python package with the name of one of Argosy's."""
    (folder / "cli").mkdir()
    (folder / "cli" / "__init__.py").write_text("raise SystemExit('the wrong package')")
    with port_offset(3) as offset:
        command = [program, *words, "--dir", CLUSTER, "--port-offset", str(offset), "--once"]
        variables = environment(folder, PATH=os.defpath, **variables)
        try:
            return subprocess.run(
                command, cwd=folder, env=variables, capture_output=True, text=True, timeout=800, check=False
            )
        except subprocess.TimeoutExpired:  # Its cluster would go on slowing down the other tests.
            subprocess.run([program, "down", "--dir", CLUSTER], cwd=folder, env=variables, check=False)
            raise


def test_the_demo_runs(installed: Path, tmp_path: Path) -> None:
    """Two load balancers and six servers survive a lost machine and a lost quorum; nothing is left behind."""
    done = play(installed, tmp_path, "demo")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "all steps passed" in done.stdout
    assert "requests, none failed" in done.stdout
    assert "the quorum is back; no unit was restarted or moved" in done.stdout
    assert "every machine serves it over HTTPS" in done.stdout and "none failed" in done.stdout
    assert "\x1b[" not in done.stdout
    assert processes_of(tmp_path / CLUSTER) == []


@pytest.mark.skipif(bool(missing()), reason=missing())
def test_the_demo_runs_in_containers(installed: Path, tmp_path: Path) -> None:
    """The same eight units as containers, which read the store at the engine's bridge; nothing is left."""
    done = play(installed, tmp_path, "demo", "--engine", "docker", DOCKER_HOST=f"unix://{tmp_path}/no-engine-yet")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "all steps passed" in done.stdout
    assert "requests, none failed" in done.stdout
    assert "everything runs in containers" in done.stdout
    assert processes_of(tmp_path / CLUSTER) == []
    assert str(tmp_path) not in Path("/proc/self/mountinfo").read_text()


def test_machines_update_themselves_and_roll_back_a_broken_version(installed: Path, tmp_path: Path) -> None:
    """A signed release is installed on one machine at a time, under the lock, and no client request fails."""
    (tmp_path / CLUSTER).mkdir()
    (tmp_path / CLUSTER / "notes").write_text("a file of the user's")
    done = play(installed, tmp_path, "demo-update")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "all steps passed" in done.stdout and "requests, none failed" in done.stdout
    assert all(f"m{number}: idle (version demo-1, slot " in done.stdout for number in (1, 2, 3))
    assert "rolled back by itself; no other machine began" in done.stdout
    assert processes_of(tmp_path / CLUSTER) == []
    assert (tmp_path / CLUSTER / "notes").exists()


@pytest.mark.parametrize(("demo", "number"), [("demo", signal.SIGTERM), ("demo-update", signal.SIGHUP)])
def test_a_demo_that_a_signal_ends_stops_its_cluster(demo: str, number: int, tmp_path: Path) -> None:
    with port_offset(3) as offset:
        command = ["env", "--default-signal", argosy_command(), demo, "--dir", CLUSTER, "--port-offset", str(offset)]
        with subprocess.Popen(command, cwd=tmp_path, env=environment(tmp_path)) as process:
            try:
                wait_until("the hosts", lambda: len(processes_of(tmp_path / CLUSTER)) >= 3)
                process.send_signal(number)
                process.wait(PATIENCE_S)
                assert processes_of(tmp_path / CLUSTER) == []
            finally:
                process.kill()
                run_argosy(tmp_path, "down", "--dir", CLUSTER)


def files_below(folder: Path) -> dict[Path, tuple[bytes, bool]]:
    """The content of each file, and whether it is executable."""
    found = (path for path in folder.rglob("*") if path.is_file())
    return {path.relative_to(folder): (path.read_bytes(), bool(path.stat().st_mode & 0o100)) for path in found}


def test_an_installation_copies_the_examples_and_overwrites_nothing(installed: Path, tmp_path: Path) -> None:
    subprocess.run([installed, "examples"], cwd=tmp_path, capture_output=True, check=True)
    original = {path: file for path, file in files_below(ROOT / "examples").items() if path.suffix != ".pyc"}
    assert files_below(tmp_path / "examples") == original
    edited = tmp_path / "examples" / "hello" / "hello@.service"
    edited.write_text("mine")
    again = subprocess.run([installed, "examples"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (again.returncode, edited.read_text()) == (2, "mine")
    assert "examples exists and is not an empty folder" in again.stderr


@pytest.mark.parametrize("demo", ["demo", "demo-update"])
def test_a_demo_leaves_the_cluster_of_a_user_alone(demo: str, one_machine: Cluster) -> None:
    host = one_machine.host_pid("m1")
    done = run_argosy(one_machine.home, demo, "--once", "--dir", str(one_machine.dir))
    assert (done.returncode, "use another --dir" in done.stderr) == (1, True), done.stderr
    assert alive(host)
    assert one_machine.context.exists()


@pytest.mark.parametrize("demo", ["demo", "demo-update"])
def test_a_demo_names_the_folder_that_it_cannot_create(demo: str, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    done = run_argosy(tmp_path, demo, "--once", "--dir", "file/cluster")
    assert done.returncode == 1
    assert done.stderr.startswith(f"argosy: demo failed: no cluster can be created in {tmp_path}/file/cluster: ")
