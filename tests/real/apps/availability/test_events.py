"""Whatever happens, a visitor gets at least as much from Argosy as from Docker Compose, and no write is lost."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from .... import docker_compose
from ....test_tidy import ROOT
from ....waiting import wait_until
from ...network import images
from ...network.site import missing
from . import events, table
from .servers import ArgosyServer, ComposeServer, layers
from .visitor import Outcome, Visitor, visit


def on_both(servers, action):
    with ThreadPoolExecutor(len(servers)) as threads:
        return list(threads.map(action, servers))


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    if why := missing():
        pytest.skip(why)
    docker_compose.program()
    layers()
    for image in images.COMPILERS:  # built here, or both threads would write the same file
        images.archive(image)
    folder = tmp_path_factory.mktemp("both")
    with closing(ComposeServer(folder / "c")) as compose, closing(ArgosyServer(folder / "a")) as argosy:
        on_both([compose, argosy], lambda server: server.open())
        yield compose, argosy


def await_repair(server):
    wait_until("a visitor's write", lambda: visit(server))
    server.await_health("db", "healthy")
    server.await_health("web", "healthy")
    if isinstance(server, ArgosyServer):
        wait_until("the host", lambda: "h1" in server.site.ready())
        wait_until("a leader", lambda: server.site.json("cluster", "status")["last_seen_s"] == 0)
        wait_until("a healthy application", lambda: server.project.status()["state"] == "running")


def go_through(server, row):
    """Return the outcome of a row's events and the visitor's distinct answers, and check the data afterwards."""
    is_exempt = bool(row.exception) and isinstance(server, ArgosyServer)
    with Visitor(server, row.page, row.host) as visitor:
        with ExitStack() as faults:
            for event in row.events:
                faults.enter_context(event(server))
            if is_exempt:
                events.let_pass(events.LEASE_OUTLASTED_S)
            during = visitor.await_outage() if is_exempt else visitor.await_service()
        await_repair(server)
        outcome = min(during, visitor.await_service())  # the repair must not interrupt the site either
    entries = server.sql("select entry from entries")
    assert server.acknowledged <= set(entries), "an acknowledged write was lost"
    assert len(entries) == len(set(entries)), "a request ran twice"
    return outcome, list(dict.fromkeys(map(repr, visitor.answers)))


def compare(servers, row):
    (compose, compose_answers), (argosy, argosy_answers) = on_both(servers, lambda server: go_through(server, row))
    assert compose is row.under_compose, compose_answers
    if row.exception:
        assert argosy is Outcome.DOWN, argosy_answers
    else:
        assert argosy >= compose, argosy_answers


@pytest.mark.parametrize("name", table.QUICK)
def test_argosy_is_as_available_as_compose(servers, name):
    compare(servers, table.QUICK[name])


@pytest.mark.parametrize("name", table.THOROUGH)
def test_that_holds_for_long_and_combined_faults(servers, name):
    compare(servers, table.THOROUGH[name])


def test_both_keep_files_outside_volumes_through_a_crash(servers):
    def keeps_a_file(server):
        server.shell("web", "touch /scratch")
        server.end("web")
        await_repair(server)
        return "scratch" in server.shell("web", "ls /").split()

    assert on_both(servers, keeps_a_file) == [True, True]


def test_the_manual_gives_the_reason_for_each_exception():
    page = (ROOT / "docs/reference/faults.md").read_text()
    exceptions = {row.exception for row in (table.QUICK | table.THOROUGH).values() if row.exception}
    assert [exception for exception in exceptions if f"\n| {exception}" not in page] == []
