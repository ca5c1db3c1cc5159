"""Fixtures of the tests with real processes: clusters, shared within a module where possible."""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from argosy.cli.demo.lab.network import in_network

from ..suite.selection import SHARERS
from .cluster import Cluster, running
from .members import Machines, running_machines
from .namespaces import missing
from .network.site import Site

Made = Callable[..., Cluster]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the hosts' logs to the report of a failed test."""
    report = yield
    if report.failed and isinstance(item, pytest.Function):
        for value in item.funcargs.values():
            if isinstance(value, Cluster):
                report.sections.append((f"hosts in {value.dir}", value.host_logs()))
            elif isinstance(value, Site):
                report.sections.append((f"hosts in {value.folder}", value.host_logs()))
    return report


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three machines, shared by the tests of a module or of several; each test leaves them healthy."""
    sharers = request.config.stash.get(SHARERS, [])
    if request.node.nodeid not in sharers:
        with running(tmp_path_factory.mktemp("cluster")) as made:
            yield made
        return
    shared = request.getfixturevalue("_shared_cluster")
    failures = request.session.testsfailed
    yield shared.get()
    if request.node.nodeid == sharers[-1] or request.session.testsfailed > failures:
        shared.stop()
    else:
        shared.get().destroy_all()


class _SharedCluster:
    """A cluster that serves several modules.  It is stopped after the last one, because an idle cluster costs CPU time."""

    def __init__(self, folders: pytest.TempPathFactory) -> None:
        self._folders = folders
        self._stack = ExitStack()
        self._cluster: Cluster | None = None

    def get(self) -> Cluster:
        if self._cluster is None:
            self._cluster = self._stack.enter_context(running(self._folders.mktemp("shared")))
        return self._cluster

    def stop(self) -> None:
        self._cluster = None
        self._stack.close()


@pytest.fixture(scope="session")
def _shared_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[_SharedCluster]:
    shared = _SharedCluster(tmp_path_factory)
    yield shared
    shared.stop()


@pytest.fixture
def fresh_cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Three machines for a single test."""
    with running(tmp_path) as made:
        yield made


@pytest.fixture
def make_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Made]:
    """Makes clusters of other sizes, or with metadata."""
    with ExitStack() as stack:

        def make(machines: int = 3, metadata: dict[str, dict[str, str]] | None = None) -> Cluster:
            folder = tmp_path_factory.mktemp("cluster")
            return stack.enter_context(running(folder, machines, metadata))

        yield make


@pytest.fixture(scope="module")
def own_network() -> Iterator[None]:
    """A network namespace with only loopback, for the tests of a module and all that they start.

    Chromium aborts its requests when an interface changes, and the engines of other tests add interfaces.
    """
    if missing():  # those tests cannot run either
        yield
        return
    words = ["unshare", "--net", "sh", "-c", "ip link set lo up && echo up && exec cat"]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline() == b"up\n"
        with in_network(Path(f"/proc/{holder.pid}")):
            yield


@pytest.fixture(scope="module")
def etcd_machines(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machines]:
    """Machines for members of etcd.  The tests of the module run on the one for clients."""
    if reason := missing():
        pytest.skip(reason)
    with running_machines(tmp_path_factory.mktemp("machines")) as made, made.entered():
        yield made
