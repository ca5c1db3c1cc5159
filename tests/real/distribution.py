"""Distribution, Docker's own registry, unpacked from Debian's package."""

from __future__ import annotations

import hashlib
import json
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from argosy.cli.demo.lab.machine import Machine

from ..waiting import wait_until
from .network.current_engine import unpacked

PORT = 5000
HOST = f"127.0.0.1:{PORT}"
#: The password of every user, and its bcrypt hash.
PASSWORD, _HASH = "only-for-tests", "$2b$04$mX1aCHBQv5KaDeWAseq4s.XpA5uR9yRpv3LADFIv.oI3HDXQRVJmG"
_OWNER = "owner"
_INDEX_TYPE = "application/vnd.docker.distribution.manifest.list.v2+json"
_MANIFEST_TYPES = "application/vnd.docker.distribution.manifest.v2+json, application/vnd.oci.image.manifest.v1+json"


@dataclass(frozen=True)
class Distribution:
    """A registry on a machine, whose engine pushes to it."""

    machine: Machine
    folder: Path

    def admit(self, *users: str) -> None:
        """Replace the users of a private registry."""
        (self.folder / "users").write_text("".join(f"{user}:{_HASH}\n" for user in (_OWNER, *users)))

    def push(self, image: str, name: str) -> str:
        """Publish one of the engine's images as ``PATH:TAG``; returns its digest."""
        login, target = {"username": _OWNER, "password": PASSWORD}, f"{HOST}/{name}"
        with closing(self.machine.engine()) as engine:
            engine.tag(image, *target.rsplit(":", 1))
            said = engine.push(target, auth_config=login)
            assert '"errorDetail"' not in said, said
            engine.remove_image(target)
            return str(engine.inspect_distribution(target, login)["Descriptor"]["digest"])

    def push_index(self, name: str, images: dict[str, str]) -> None:
        """Point ``PATH:TAG`` at an index of images that were pushed to that path; ``images``: digests by architecture."""
        path, tag = name.rsplit(":", 1)
        entries = []
        for architecture, digest in images.items():
            manifest = self._curl(f"{path}/manifests/{digest}", "-H", f"Accept: {_MANIFEST_TYPES}").stdout
            assert digest == f"sha256:{hashlib.sha256(manifest).hexdigest()}"
            platform = {"os": "linux", "architecture": architecture}
            kind = json.loads(manifest)["mediaType"]
            entries.append({"mediaType": kind, "size": len(manifest), "digest": digest, "platform": platform})
        index = json.dumps({"schemaVersion": 2, "mediaType": _INDEX_TYPE, "manifests": entries})
        options = ("-XPUT", "-H", f"Content-Type: {_INDEX_TYPE}", "--data-binary", index)
        self._curl(f"{path}/manifests/{tag}", *options).check_returncode()

    def _curl(self, path: str, *options: str) -> subprocess.CompletedProcess[bytes]:
        curl = ("curl", "-sf", "--noproxy", "*", f"-u{_OWNER}:{PASSWORD}", *options, f"http://{HOST}/v2/{path}")
        return subprocess.run(self.machine.command(*curl), capture_output=True, check=False)

    def request(self, method: str, path: str) -> bool:
        """Whether a request below ``/v2/`` succeeds."""
        return self._curl(path, f"-X{method}").returncode == 0


@contextmanager
def distribution(machine: Machine, folder: Path, is_private: bool = False) -> Iterator[Distribution]:
    """It listens on all addresses of the machine, without TLS."""
    program = unpacked("distribution", "docker-registry", suite="bookworm") / "usr/bin/docker-registry"
    folder.mkdir()
    registry = Distribution(machine, folder)
    registry.admit()
    settings = {
        "version": "0.1",
        "http": {"addr": f":{PORT}"},
        "storage": {"filesystem": {"rootdirectory": str(folder)}, "delete": {"enabled": True}},
    } | ({"auth": {"htpasswd": {"realm": "tests", "path": str(folder / "users")}}} if is_private else {})
    (folder / "settings").write_text(json.dumps(settings))
    command = machine.command(str(program), "serve", str(folder / "settings"))
    with (
        (folder / "log").open("wb") as log,
        subprocess.Popen(command, stdout=log, stderr=log, process_group=0) as server,
    ):
        try:
            wait_until("the registry", lambda: registry.request("GET", ""))
            yield registry
        finally:
            os.killpg(server.pid, signal.SIGKILL)
