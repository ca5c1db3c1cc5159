"""Hooks, subpaths, CDI devices, builds and host paths of Compose files, on one machine with a current engine."""

from __future__ import annotations

import json
import shutil
import socket
import socketserver
import subprocess
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from argosy_core.rules.container.arguments import ContainerRun, ImageSource
from argosy_core.rules.container.replicated import with_folders

from ... import docker_compose
from ...waiting import wait_until
from ..cluster import Cluster, argosy_command, environment, running
from ..engine import BUSYBOX, IMAGE, EngineHere, missing
from ..network import current_engine

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing()), pytest.mark.timeout(900)]

SERVICE = {
    "image": IMAGE,
    "pull_policy": "never",
    "network_mode": "none",
    "restart": "always",
    "command": ["sh", "-c", "trap 'exit 0' TERM; sleep 1d & wait"],
    "deploy": {"update_config": {"monitor": "0s"}},
}


class Workstation:
    def __init__(self, cluster: Cluster, engine: EngineHere, folder: Path) -> None:
        self.cluster, self.engine, self.folder = cluster, engine, folder
        plugins = current_engine.unpacked("buildx", "docker-buildx") / "usr/libexec/docker/cli-plugins"
        (folder / "config.json").write_text(json.dumps({"cliPluginsExtraDirs": [str(plugins)]}))
        self.variables = {
            "ARGOSY_CONTEXT": str(cluster.context),
            "ARGOSY_COMPOSE": str(docker_compose.program()),
            "DOCKER_HOST": engine.url,
            "DOCKER_CONFIG": str(folder),
        }

    def run(self, *words: str, status: int = 0, **variables: str) -> str:
        given = environment(self.cluster.home, **self.variables | variables)
        done = subprocess.run(words, env=given, capture_output=True, text=True, check=False)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr

    def argosy(self, *words: str, status: int = 0, **variables: str) -> str:
        return self.run(argosy_command(), "--timeout=600", *words, status=status, **variables)

    def write(self, name: str, service: dict[str, Any], **sections: Any) -> str:
        (project := self.folder / name).mkdir(exist_ok=True)
        keys = {key: value for key, value in (SERVICE | service).items() if value is not None}
        (project / "compose.yaml").write_text(json.dumps({"services": {"web": keys}, **sections}))
        return str(project)

    def inside(self, name: str, script: str) -> str:
        def container() -> str:
            return self.run("docker", "ps", "--quiet", f"--filter=label=argosy.unit={name}-web.service").strip()

        return self.run("docker", "exec", wait_until("its container", container), "/bin/busybox", "sh", "-c", script)


def _pump(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)


@contextmanager
def remote_builder(workstation: Workstation) -> Iterator[None]:
    """The builder ``other`` with buildx's driver ``remote``.  It is the BuildKit of a second engine."""

    class Forwarder(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with socket.socket(socket.AF_UNIX) as engine:
                engine.connect(second.url.removeprefix("unix://"))
                engine.sendall(b"POST /grpc HTTP/1.1\r\nHost: engine\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n")
                head = b""
                while not head.endswith(b"\r\n\r\n") and (byte := engine.recv(1)):
                    head += byte
                threading.Thread(target=_pump, args=(self.request, engine), daemon=True).start()
                _pump(engine, self.request)

    address = str(workstation.engine.dir / "buildkit.sock")
    Path(address).unlink(missing_ok=True)
    with containerd_engine() as second, socketserver.ThreadingUnixStreamServer(address, Forwarder) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            workstation.run("docker", "buildx", "create", "--name=other", "--driver=remote", f"unix://{address}")
            yield
        finally:
            server.shutdown()
            workstation.run("docker", "buildx", "rm", "--keep-daemon", "other")


@contextmanager
def containerd_engine() -> Iterator[EngineHere]:
    engine = EngineHere()
    try:
        engine.search_path = f"{current_engine.search_path()}:{engine.search_path}"
        (engine.dir / "cdi").mkdir()
        settings = {"cdi-spec-dirs": [str(engine.dir / "cdi")], "features": {"containerd-snapshotter": True}}
        (engine.dir / "config.json").write_text(json.dumps(settings))
        engine.start()
        yield engine
    finally:
        engine.end()


@pytest.fixture(scope="module")
def workstation(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Workstation]:
    with containerd_engine() as engine:
        engine.make_image()
        with running(tmp_path_factory.mktemp("cluster"), 1, engine=engine.url) as cluster:
            yield Workstation(cluster, engine, tmp_path_factory.mktemp("workstation"))


def test_hooks_subpaths_and_cdi_devices(workstation: Workstation) -> None:
    workstation.run("docker", "run", "--rm", "--network=none", "-v", "parts:/v", IMAGE, "busybox", "mkdir", "/v/one")
    report = 'echo "$$0 $$(busybox id -u) $$PWD $$DB_PASSWORD" >> /one/hooks'
    service = {
        "user": "1000",
        "volumes": [{"type": "volume", "source": "parts", "target": "/one", "volume": {"subpath": "one"}}],
        "devices": ["example.com/gpu=first"],
        "post_start": [{"command": ["sh", "-c", report, "start"], "user": "0", "working_dir": "/tmp"}],
        "pre_stop": [
            {"command": "sh -c 'exit 1'"},
            {"command": ["sh", "-c", report, "stop"], "user": "0", "environment": {"DB_PASSWORD": "made-up"}},
        ],
    }
    project = workstation.write("keys", service, volumes={"parts": {"external": True}})
    assert "its engine knows no CDI device example.com/gpu=first" in workstation.argosy(
        "app", "plan", project, status=2
    )
    edits = {"deviceNodes": [{"path": "/dev/gpu0", "hostPath": "/dev/zero"}]}
    devices = [{"name": "first", "containerEdits": edits}]
    specification = {"cdiVersion": "0.6.0", "kind": "example.com/gpu", "devices": devices}
    (workstation.engine.dir / "cdi/example.json").write_text(json.dumps(specification))

    def deploys() -> bool:
        done = subprocess.run(
            [argosy_command(), "--timeout=600", "app", "deploy", project],
            env=environment(workstation.cluster.home, **workstation.variables),
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0 or "knows no CDI device" in done.stderr, done.stdout + done.stderr
        return done.returncode == 0

    wait_until("the machine to report the device", deploys)
    assert workstation.inside("keys", "test -c /dev/gpu0 && cat /one/hooks") == "start 0 /tmp \n"
    assert "made-up" not in workstation.argosy("unit", "cat", "keys-web")
    workstation.cluster.await_new_host("m1", workstation.cluster.kill_host("m1"))  # it has never read the secret
    wait_until("the unit", lambda: workstation.cluster.row("keys-web")["sub"] == "running")
    workstation.argosy("app", "restart", "keys")
    hooks = workstation.run("docker", "run", "--rm", "--network=none", "-v", "parts:/v", IMAGE, "cat", "/v/one/hooks")
    assert hooks.splitlines()[-2:] == ["stop 0 / made-up", "start 0 /tmp "]
    workstation.run("docker", "kill", "--signal=TERM", workstation.cluster.row("keys-web")["pid_or_container"])
    wait_until("a restart", lambda: workstation.cluster.row("keys-web")["restarts"])
    wait_until("the unit", lambda: workstation.cluster.row("keys-web")["sub"] == "running")
    assert workstation.inside("keys", "tail -n 2 /one/hooks") == "start 0 /tmp \n" * 2


def test_nested_host_paths_still_share_their_files_in_a_volume(workstation: Workstation, tmp_path: Path) -> None:
    outer = tmp_path / "site"
    inner = outer / "uploads"
    outer.mkdir()
    (tmp_path / "elsewhere").mkdir()
    (tmp_path / "elsewhere/old").write_text("old\n")
    inner.symlink_to(tmp_path / "elsewhere")
    project = workstation.write("nested", {"volumes": [f"{outer}:/site", f"{inner}:/uploads"]})
    command = ("app", "deploy", project, f"--adopt-path={outer}", f"--adopt-path={inner}")
    assert f"{inner} leads through a symbolic link" in workstation.argosy(*command, status=1)
    inner.unlink()
    (tmp_path / "elsewhere").rename(inner)
    workstation.argosy(*command)
    assert workstation.inside("nested", "echo new > /uploads/new; cat /uploads/old /site/uploads/new") == "old\nnew\n"
    assert not (inner / "new").exists()
    workstation.argosy("app", "remove", "nested", "--volumes")


def test_the_subpath_of_a_replicated_volume_cannot_lead_out_of_it(workstation: Workstation, tmp_path: Path) -> None:
    (tmp_path / "inside").mkdir()
    (tmp_path / "inside/file").write_text("data")
    (tmp_path / "outside").symlink_to(workstation.folder)

    def start(subpath: str) -> str:
        mount = {"Type": "volume", "Source": "data", "Target": "/part", "VolumeOptions": {"Subpath": subpath}}
        create = {
            "Image": IMAGE,
            "Cmd": ["cat", "/part/file"],
            "HostConfig": {"Mounts": [mount], "NetworkMode": "none"},
        }
        run = with_folders(ContainerRun(create, ImageSource(IMAGE, "never", 0, 0, None)), {"data": str(tmp_path)})
        with closing(workstation.engine.client()) as client:
            container = client.create_container_from_config(run.create)
            client.start(container)
            client.wait(container)
            return str(client.logs(container).decode())

    assert start("inside") == "data"
    with pytest.raises(Exception, match="escapes"):
        start("outside")
    workstation.run("docker", "container", "prune", "--force")
    workstation.run("docker", "volume", "prune", "--all", "--force")
    assert (tmp_path / "inside/file").read_text() == "data"


def test_another_builder_ships_the_changed_code_and_gets_a_secret_from_a_variable(workstation: Workstation) -> None:
    build = {"context": ".", "secrets": ["token"], "network": "none"}
    service = {"image": None, "pull_policy": None, "build": build, "command": None, "init": True}
    project = Path(workstation.write("site", service, secrets={"token": {"environment": "NPM_TOKEN"}}))
    shutil.copy(BUSYBOX, project / "busybox")
    (project / ".env").write_text("NPM_TOKEN=made-up\n")
    (project / "Dockerfile").write_text(
        "FROM scratch\nCOPY busybox /bin/\n"
        'RUN --mount=type=secret,id=token ["/bin/busybox", "cp", "/run/secrets/token", "/seen"]\n'
        'COPY version /\nCMD ["/bin/busybox", "sleep", "1d"]\n'
    )
    (project / "version").write_text("one\n")
    workstation.argosy("app", "deploy", str(project))
    assert workstation.inside("site", "/bin/busybox cat /version /seen") == "one\nmade-up"
    assert "site." not in workstation.argosy("secret", "list")

    with remote_builder(workstation):
        (project / "version").write_text("two\n")
        assert "release 2 of site is live" in workstation.argosy("app", "deploy", str(project), BUILDX_BUILDER="other")
    assert workstation.inside("site", "/bin/busybox cat /version") == "two\n"


def test_a_builder_with_its_own_store_gets_the_base_image_and_keeps_a_small_cache(workstation: Workstation) -> None:
    project = workstation.folder / "layers"
    cache = workstation.folder / "cache"
    built = {key: value for key, value in SERVICE.items() if key not in ("image", "pull_policy", "command")}
    built |= {"init": True, "command": ["/bin/busybox", "sleep", "1d"]}
    web = {"context": "web", "additional_contexts": {"named": "service:base"}}
    web |= {"cache_from": [f"type=local,src={cache}"], "cache_to": [f"type=local,dest={cache},mode=max", "type=gha"]}
    services = {"base": built | {"build": "base", "image": "localhost/base"}, "web": built | {"build": web}}
    dockerfiles = {
        "base": "FROM scratch\nCOPY busybox /bin/\nCOPY version /\n",
        "web": "FROM localhost/base\nCOPY --from=named /version /copied\nCOPY data /\n",
    }
    for name, text in dockerfiles.items():
        (project / name).mkdir(parents=True)
        (project / name / "Dockerfile").write_text(text)
    shutil.copy(BUSYBOX, project / "base/busybox")
    (project / "compose.yaml").write_text(json.dumps({"services": services}))
    blobs = []
    with remote_builder(workstation):
        for version, options in (("1", ()), ("2", ("--pull",))):
            (project / "base/version").write_text(version)
            (project / "web/data").write_text(version)
            output = workstation.argosy("app", "deploy", str(project), *options, BUILDX_BUILDER="other")
            assert "cannot be pulled" not in output
            assert "type=gha needs ACTIONS_RUNTIME_TOKEN" in output
            assert workstation.inside("layers", "/bin/busybox cat /version /copied /data") == version * 3
            blobs.append(len(list(cache.glob("blobs/sha256/*"))))
        assert blobs[0] == blobs[1] > 0
        assert "nothing to change" in workstation.argosy("app", "deploy", str(project), BUILDX_BUILDER="other")
    workstation.argosy("app", "remove", "layers")


def test_a_host_path_becomes_a_local_volume_with_its_owners_and_links(workstation: Workstation, tmp_path: Path) -> None:
    (data := tmp_path / "my data.d").mkdir()
    project = workstation.write("paths", {"volumes": [f"{data}:/data", f"{tmp_path}/link:/link:ro"]})
    (tmp_path / "link").symlink_to("/etc/ssl")
    workstation.argosy("app", "deploy", project)
    odd_files = (
        "cd /data; echo a > f; busybox ln f hard; busybox ln -s /etc l; busybox chown 12:34 . f; busybox chmod 750 ."
    )
    listing = "busybox stat -c '%N %u:%g %a %h' /data /data/*"
    before = workstation.inside("paths", f"{odd_files}; {listing}")
    assert "leads to the system directory" in workstation.argosy("volume", "replicate", f"{tmp_path}/link", status=1)
    workstation.run(
        "docker", "run", "-d", "--name=cron", "--network=none", f"-v={tmp_path}:/x:ro", IMAGE, "sleep", "1d"
    )
    assert "also used by the container cron" in workstation.argosy("volume", "replicate", str(data), status=1)
    workstation.run("docker", "rm", "--force", "cron")

    assert "now mounts the local volume" in workstation.argosy("volume", "replicate", str(data))
    assert workstation.inside("paths", f"{listing}; echo b > /data/f") == before
    assert (data / "f").read_text() == "a\n"
    assert "nothing to change" in workstation.argosy("app", "deploy", project)
    (data / "f").write_text("written by cron")
    problems = workstation.cluster.ask("doctor", 120.0)["problems"]
    assert any(problem["id"].startswith("stale-path/paths.path.") for problem in problems)
