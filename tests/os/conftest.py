"""The image that machines in QEMU boot, and the README's cluster on Debian 13."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from ..previous import FORMAT_0_7, unpack_previous
from ..real.stock import missing
from ..real.stock.guest_kernel import BUILD_PACKAGES
from . import systems
from .stack import installation
from .stack.cluster import Stack


@pytest.fixture(scope="session")
def image(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Built once, unless ARGOSY_IMAGE names that of an earlier run."""
    known = os.environ.get("ARGOSY_IMAGE")
    return Path(known).absolute() if known else systems.build(tmp_path_factory.mktemp("image"))


@pytest.fixture(scope="session")
def old_image(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Release 0.7.0 builds its own image, unless ARGOSY_OLD_IMAGE names that of an earlier run."""
    known = os.environ.get("ARGOSY_OLD_IMAGE")
    if known:
        return Path(known).absolute()
    source = unpack_previous(tmp_path_factory.mktemp("old-image"), FORMAT_0_7)
    subprocess.run(["make", ".venv/.installed"], cwd=source, check=True)
    subprocess.run([".venv/bin/argosy", "os", "build", "--out", "argosy.img"], cwd=source, check=True)
    return source / "argosy.img"


@pytest.fixture(scope="session")
def system(image: Path) -> Path:
    return image.with_suffix(".squashfs")


@pytest.fixture(scope="session")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    assert not missing("pebble", "curl", "busybox-static", "postgresql-client", *BUILD_PACKAGES)
    with installation.fresh_machines(tmp_path_factory.mktemp("stack")) as story:
        installation.deploy_on_one_server(story)
        installation.replicate(story)
        installation.open_to_customers(story)
        stack = Stack(story)
        with stack.customers.writing():
            stack.settle()
        yield stack


@pytest.fixture
def stack(installed: Stack) -> Iterator[Stack]:
    """Customers write throughout the test.  Afterwards the cluster must recover, with all that it has acknowledged."""
    with installed.customers.writing():
        if installed.await_order().machine != installation.GUEST:
            installed.settle()
        installed.assert_kernel_clients()
        yield installed
        installed.settle()
        installed.assert_nothing_is_lost()
