"""The container image of a host, in a real engine."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from argosy.drivers.os_image import debian
from argosy.drivers.os_image.tools import run

from ..real.debian import build_package
from ..real.engine import EngineHere
from ..test_tidy import ROOT
from ..waiting import wait_until

pytestmark = pytest.mark.boots


@pytest.fixture
def docker() -> Iterator[Callable[..., str]]:
    engine = EngineHere()
    try:
        engine.start()
        yield partial(run, "env", "DOCKER_BUILDKIT=0", "docker", "--host", engine.url)
    finally:
        engine.end()


def test_a_host_in_a_container_runs_units_and_keeps_its_data(docker: Callable[..., str], tmp_path: Path) -> None:
    """The base image is made from Debian's packages, so that no registry is needed."""
    base, context = tmp_path / "base.tar", tmp_path / "context"
    run("mmdebstrap", "--variant=apt", debian.SUITE, base, "-", stdin="\n".join(debian.sources()))
    docker("import", base, "base")
    build_package(context)
    shutil.copy(ROOT / "deploy" / "Dockerfile", context)
    docker("build", "--network=host", "--build-arg=BASE=base", "--build-arg=http_proxy", "--tag=argosy", context)

    def start() -> None:
        docker(
            *"run --detach --name=host --network=none -v data:/var/lib/argosy argosy start --name m1 --bootstrap".split()
        )
        wait_until("it is ready", lambda: "ready" in docker("exec", "host", "sh", "-c", "argosy machine list || true"))

    start()
    docker("exec", "host", "argosy", "unit", "submit", "/usr/share/doc/argosy/examples/hello@.service")
    docker("exec", "host", "argosy", "unit", "start", "hello@1")
    docker("stop", "--time=120", "host")
    assert docker("wait", "host") == "0\n"
    docker("rm", "host")
    start()
    wait_until("the unit runs again", lambda: "http.server" in docker("top", "host"))
