"""The demos work when Argosy is installed outside the checkout, and print plain lines into a pipe."""

from __future__ import annotations

import os
import signal
import subprocess
import venv
from collections.abc import Iterator
from pathlib import Path

import pytest

from ...test_tidy import ROOT
from ...waiting import PATIENCE_S, wait_until
from ...wheels import build_wheel, install
from ..cluster import Cluster, alive, argosy_command, environment, port_offset, processes_of, run_argosy, running
from ..engine import missing

CLUSTER = "my demo"
TOP_LEVEL = {"actors", "argosy", "argosy_core", "kernel", "metrics", "transport"}
#: A user's program. Its own modules have names that packages of 0.11.0 had.
DEPLOYING = """\
import sys

import cli, fleet, host
import argosy

with argosy.connect(sys.argv[1]) as cluster:
    cluster.apps.deploy("shop")
    print(*(unit.active for unit in cluster.apps.status("shop").instances), cli.OWNER, fleet.OWNER, host.OWNER)
    cluster.apps.remove("shop")
"""


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The program ``argosy`` of a wheel, installed at a path that needs quoting."""
    folder = tmp_path_factory.mktemp("installed")
    return install(build_wheel(folder), folder / "it's 100% café")


@pytest.fixture(scope="module")
def installed_from_git(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The program ``argosy`` of the last commit, with only the libraries that it declares."""
    if not (ROOT / ".git").exists():
        pytest.skip("this tree is not a git repository")
    folder = tmp_path_factory.mktemp("from-git")
    venv.create(folder, symlinks=True, with_pip=True)
    pip = [folder / "bin" / "python", "-I", "-m", "pip", "install", "--quiet", "--no-input", "--no-compile"]
    subprocess.run([*pip, f"--constraint={ROOT}/constraints.txt", f"git+{ROOT.as_uri()}"], check=True)
    return folder / "bin" / "argosy"


@pytest.fixture(scope="module")
def one_machine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(tmp_path_factory.mktemp("cluster"), 1) as made:
        yield made


def play(program: Path, folder: Path, *words: str, **variables: str) -> subprocess.CompletedProcess[str]:
    """Run a demo to its end, in a folder that has a Python package with the name of one of Argosy's."""
    (folder / "kernel").mkdir()
    (folder / "kernel" / "__init__.py").write_text("raise SystemExit('the wrong package')")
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


def test_the_demo_runs_in_an_installation_from_git(installed_from_git: Path, tmp_path: Path) -> None:
    done = play(installed_from_git, tmp_path, "demo")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "all steps passed" in done.stdout and "requests, none failed" in done.stdout


@pytest.mark.parametrize("fixture", ["installed", "installed_from_git"])
def test_an_installation_leaves_other_names_to_a_program_that_deploys(
    fixture: str, request: pytest.FixtureRequest, one_machine: Cluster, tmp_path: Path
) -> None:
    programs = request.getfixturevalue(fixture).parent
    (record,) = programs.parent.glob("lib/*/site-packages/argosy-*.dist-info/RECORD")
    tops = {line.split("/")[0] for line in record.read_text().splitlines()}
    assert tops - {"..", record.parent.name} == TOP_LEVEL

    for name in ("cli", "fleet", "host"):
        (tmp_path / f"{name}.py").write_text('OWNER = "mine"\n')
    (tmp_path / "deploy.py").write_text(DEPLOYING)
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop" / "worker.service").write_text("[Service]\nExecStart=/bin/sleep infinity\n")
    command = [programs / "python", "-E", "deploy.py", one_machine.context]
    done = subprocess.run(command, cwd=tmp_path, env=environment(tmp_path), capture_output=True, text=True, check=False)
    assert done.stdout == "active mine mine mine\n" and done.returncode == 0, done.stderr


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
