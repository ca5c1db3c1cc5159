"""The output of containers that print more than their engine keeps."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest
from docker import APIClient

from argosy.drivers.containers import quiet_output, watch
from argosy.drivers.containers.engine.calls import EngineCalls
from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.containers.engine.log import Tail
from argosy.drivers.containers.engine.log_lines import LINE_BYTES_MAX, PIECE_BYTES
from argosy.drivers.machine import linux
from argosy.drivers.units import logs as unit_logs
from argosy.drivers.units.log_search import Search
from argosy_core.rules.workloads import Ended, LogFilter, Lost, StartAsked, Started

from ...waiting import wait_until
from ..engine import EngineHere
from .test_containers import Host, Unit, all_containers, engine, make_host, pytestmark  # noqa: F401

# ruff: noqa: F811 - the fixtures are arguments


def assert_every_gap_has_a_marker(texts: list[str], count: int) -> None:
    """Assert that each number from 1 to ``count`` is in the log or covered by a marker."""
    expected, is_marked = 1, False
    for text in texts:
        if text.startswith("argosy: the last lines"):
            return
        if text.startswith("argosy: lines were dropped"):
            is_marked = True
            continue
        assert int(text) > expected if is_marked else int(text) == expected, f"{int(text)} follows {expected - 1}"
        expected, is_marked = int(text) + 1, False
    assert expected == count + 1


def flooding(host: Host, count: int, size: str) -> Unit:
    """A container that has printed 1, and prints the other numbers and ends after :func:`release`."""
    unit = host.unit()
    script = f"echo 1; until test -e /tmp/go; do sleep 0.05; done; busybox seq 2 {count}"
    script += "; until test -e /tmp/end; do sleep 0.05; done"
    unit.start(f"LogOpt=max-size={size}", f"Exec=/bin/sh -c '{script}'")
    wait_until("its first line", unit.log)
    return unit


def release(engine: EngineHere, count: int) -> None:
    """It ends once the engine has stored its last line: a busy engine drops what is still in the pipe at the exit."""
    with engine.client() as client:
        container = all_containers(engine)[0]["Id"]
        client.exec_start(client.exec_create(container, ["/bin/touch", "/tmp/go"]), detach=True)
        wait_until("its last line", lambda: client.logs(container, tail=1) == b"%d\n" % count, look_s=0.5)
        client.exec_start(client.exec_create(container, ["/bin/touch", "/tmp/end"]), detach=True)


@pytest.fixture
def streams(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Record what happens to the streams of output. They are closed soon, and no poll reveals an exit."""
    history = []
    read = Tail.read

    def recording(tail: Tail, follow: bool) -> bool:
        history.extend(["opened"] * follow)
        is_complete = read(tail, follow)
        history.append("closed" if follow else "caught up")
        return is_complete

    monkeypatch.setattr(Tail, "read", recording)
    monkeypatch.setattr(quiet_output, "QUIET_S", 0.3)
    monkeypatch.setattr(watch, "poll_pause", lambda *_: 3600)
    return history


def prints_on_demand(host: Host, engine: EngineHere) -> tuple[Unit, Callable[[str], None]]:
    """Start a silent container. The function runs a command with its output, and the container ends with 3."""
    unit = host.unit()
    started = unit.start("Exec=/bin/sh -c 'until test -e /tmp/end; do sleep 0.05; done; exit 3'")

    def run(command: str) -> None:
        with engine.client() as client:
            client.exec_start(client.exec_create(started.container, ["/bin/sh", "-c", f"{command} >/proc/1/fd/1"]))

    return unit, run


@pytest.mark.slow("Most containers are followed in this way, and must lose neither a line nor their exit.")
def test_a_silent_container_has_no_stream(make_host: Callable[..., Host], engine: EngineHere, streams) -> None:
    unit, run = prints_on_demand(make_host(), engine)
    for count in (1, 2):
        run(f"echo {count}")
        wait_until("the stream's end", lambda count=count: streams.count("caught up") == count)
        assert streams == ["opened", "closed", "caught up"] * count
        assert unit.log() == ["1", "2"][:count]
    run("touch /tmp/end")
    assert unit.await_(Ended).code == 3
    assert streams.count("opened") == 2
    assert unit.log() == ["1", "2"]


@pytest.mark.parametrize("end", ["exit", "kill"])
def test_a_silent_container_is_not_polled(end: str, make_host, engine: EngineHere, monkeypatch) -> None:
    skips = []
    skip_polls = watch.ContainerWatch._skip_polls

    async def recording(watching: watch.ContainerWatch, seen) -> None:
        skips.append("begun")
        await skip_polls(watching, seen)
        skips.pop()

    monkeypatch.setattr(watch.ContainerWatch, "_skip_polls", recording)
    monkeypatch.setattr(watch, "poll_pause", lambda *_: 0.01)
    unit, run = prints_on_demand(make_host(), engine)
    wait_until("the polls to end", lambda: unit.host.on_loop(skips.copy))  # The loop answers only while that waits.
    if end == "exit":
        run("touch /tmp/end")
    else:
        unit.kill(signal.SIGKILL)
    assert (unit.await_(Ended).code, unit.await_(Ended).signal) == ((3, 0) if end == "exit" else (0, signal.SIGKILL))


def fallen_silent(host: Host, engine: EngineHere, streams: list[str]) -> tuple[Unit, Callable[[str], None]]:
    """Like :func:`prints_on_demand`, but the container has printed 1, and its stream has been closed."""
    unit, run = prints_on_demand(host, engine)
    run("echo 1")
    wait_until("the stream's end", lambda: "caught up" in streams)
    return unit, run


@pytest.mark.parametrize("when", ["the host is busy", "a stream is about to begin"])
def test_a_restart_is_noticed_without_a_poll_while(when: str, make_host, engine, streams, monkeypatch) -> None:
    monkeypatch.setattr("argosy.drivers.containers.engine.client.SIGNAL_S_MAX", 3600)
    unit, run = fallen_silent(make_host(), engine, streams)
    logs = APIClient.logs

    def restart() -> None:
        with engine.client() as client:
            client.restart(unit.await_(Started).container, timeout=0)

    def late_logs(*arguments, **options):
        monkeypatch.setattr(APIClient, "logs", logs)
        restart()
        return logs(*arguments, **options)

    if when == "the host is busy":
        unit.host.on_loop(restart)
    else:
        monkeypatch.setattr(APIClient, "logs", late_logs)
        monkeypatch.setattr(quiet_output, "QUIET_S", 3600)
        run("echo 2")
    unit.await_(StartAsked)


def test_the_patience_with_an_engine_begins_before_a_silent_container_ends(make_host, engine, streams, monkeypatch):
    monkeypatch.setattr(EngineCalls, "patience_s", 0)
    unit, _ = fallen_silent(make_host(), engine, streams)
    inspect = Mock(side_effect=Engine.inspect)
    monkeypatch.setattr(Engine, "inspect", lambda *arguments: inspect(*arguments))
    engine.crash()
    try:
        wait_until("a request that gets no answer", lambda: inspect.called)
        os.kill(unit.await_(Started).pid, signal.SIGKILL)
        assert unit.await_(Lost).gone
    finally:
        engine.start()


def test_emptying_the_log_of_a_silent_container_leaves_no_marker(make_host, engine, streams) -> None:
    unit, run = fallen_silent(make_host(), engine, streams)
    os.truncate(all_containers(engine)[0]["LogPath"], 0)
    wait_until("another stream's end", lambda: streams.count("caught up") == 2)
    run("echo 2")
    wait_until("the line", lambda: "2" in unit.log())
    assert unit.log() == ["1", "2"]


@pytest.mark.parametrize("reason", ["its log is long", "its log cannot be watched"])
def test_a_container_keeps_its_stream_if(reason: str, make_host, engine: EngineHere, streams, monkeypatch) -> None:
    if reason == "its log is long":
        monkeypatch.setattr(quiet_output, "SHORT_LOG_BYTES_MAX", 10)
    else:
        monkeypatch.setattr(linux, "inotify_add_watch", Mock(side_effect=PermissionError))
    monkeypatch.setattr(quiet_output, "QUIET_S", 0)
    unit, run = prints_on_demand(make_host(), engine)
    for count in (1, 2):
        run(f"echo {count}")
        wait_until("the line", lambda count=count: len(unit.log()) == count)
    assert streams == ["opened"]
    run("touch /tmp/end")
    assert unit.await_(Ended).code == 3


def test_lines_that_the_engine_rotated_away_while_the_host_was_down_leave_a_marker(
    make_host: Callable[..., Host], engine: EngineHere
) -> None:
    old = make_host()
    flooding(old, 3000, "20k")
    old.end()
    release(engine, 3000)
    wait_until("it has ended", lambda: not all_containers(engine)[0]["State"]["Running"])
    texts = make_host().unit().log()
    assert len(texts) < 3000
    assert_every_gap_has_a_marker(texts, 3000)


def test_a_container_that_prints_faster_than_it_is_read_loses_nothing_silently(
    make_host: Callable[..., Host], engine: EngineHere
) -> None:
    unit = flooding(make_host(), 300_000, "1m")
    release(engine, 300_000)
    wait_until("its end", lambda: unit.seen(Ended), 180)
    assert_every_gap_has_a_marker(unit.log(), 300_000)


@pytest.mark.parametrize("has_terminal", [False, True])
@pytest.mark.parametrize("driver", ["json-file", "local"])
def test_long_lines_stay_whole(driver: str, has_terminal: bool, make_host: Callable[..., Host], tmp_path: Path) -> None:
    order = f"order=A-1042 {'x' * 40_000} level=error"
    others = ["y" * PIECE_BYTES, "short", "z" * (LINE_BYTES_MAX + 5), "w" * PIECE_BYTES]
    folder = tmp_path / "texts"
    folder.mkdir()
    (folder / "begin").write_text(order[:20_000])
    (folder / "error").write_text("" if has_terminal else "e" * 20_000 + "\n")
    (folder / "rest").write_text("\n".join([order[20_000:], *others]))
    host = make_host()
    unit = host.unit()
    script = "cd /texts; cat begin; cat error >&2; cat rest; until test -e end; do sleep 0.05; done"
    unit.start(f"LogDriver={driver}", f"Tty={has_terminal}", f"Volume={folder}:/texts", f"Exec=/bin/sh -c '{script}'")
    wait_until("the longest line", lambda: "z" * LINE_BYTES_MAX in unit.log())
    (folder / "end").touch()
    unit.await_(Ended)
    lines = unit.log()
    if not has_terminal:
        lines.remove("e" * 20_000)
    expected = [order, *others[:2], "z" * LINE_BYTES_MAX, "z" * 5, others[3]]
    assert list(map(len, lines)) == list(map(len, expected))
    assert lines == expected
    search = Search(LogFilter(pattern="A-1042.*error"))
    assert [line.text for line in unit_logs.last(host.containers.folder(unit.name), 10, search=search).lines] == [order]
