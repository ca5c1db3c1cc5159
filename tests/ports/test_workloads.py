"""Conformance of the runners of units to ``argosy_core/rules/workloads.py``: real shims, a real engine, and the simulator."""

from __future__ import annotations

import signal

import pytest

from argosy_core.rules.container.arguments import ImageSource
from argosy_core.rules.unitfile.secrets import Secret
from argosy_core.rules.workloads import Empty, Ended, Lost, Probe, Started

from .backends import Backend


def test_a_new_unit_is_empty(backend: Backend) -> None:
    hello = backend.unit().hello
    assert (hello.notes, hello.processes, hello.ends, hello.empty) == ({}, {}, {}, True)


def test_a_main_process_runs_until_it_is_killed(backend: Backend) -> None:
    unit = backend.unit()
    started = unit.start()
    assert (started.step, started.main) == ("start.0", True) and started.pid
    unit.do("kill", signal.SIGKILL, True)
    assert unit.await_(Ended) == Ended("start.0", True, 0, signal.SIGKILL)
    unit.await_(Empty)
    assert [type(event).__name__ for event in unit.events][:4] == ["Hello", "Started", "Ended", "Empty"]


def test_the_next_host_process_adopts_a_running_unit(backend: Backend) -> None:
    """It gets the notes of the previous one, whose handle reports nothing more."""
    old = backend.unit()
    pid = old.start().pid
    old.do("close")
    new = backend.unit()
    assert new.hello.notes == {"invocation": "one", "fence": 1} and not new.hello.empty
    assert {known: process.step for known, process in new.hello.processes.items()} == {pid: "start.0"}
    new.do("kill", signal.SIGKILL, True)
    new.await_(Empty)
    assert not old.seen(Ended)


def test_exit_statuses_are_kept_until_the_next_run(backend: Backend) -> None:
    unit = backend.unit()
    unit.start()
    unit.do("kill", signal.SIGKILL, True)
    unit.await_(Empty)
    unit.do("close")
    again = backend.unit()
    assert again.hello.ends["main"].exit.signal == signal.SIGKILL and again.hello.empty
    again.do("remember", {"invocation": "two", "fence": 1})
    again.do("kill", signal.SIGTERM, True)
    again.await_(Empty)  # commands are executed in order
    again.do("close")
    assert backend.unit().hello.ends == {}


def test_a_signal_to_an_empty_unit_is_answered(backend: Backend) -> None:
    unit = backend.unit()
    unit.do("kill", signal.SIGTERM, True)
    unit.await_(Empty)


def test_a_step_ends_by_itself(backend: Backend) -> None:
    unit = backend.unit()
    unit.start()
    unit.do("run", "reload.0", backend.step("/bin/true"))
    assert unit.await_(Ended) == Ended("reload.0", left=unit.await_(Ended).left)


def test_a_session_returns_the_output_of_its_command(backend: Backend) -> None:
    unit = backend.unit()
    unit.start()
    session = unit.enter("exec.1", backend.step("/bin/echo", "hello"))
    backend.until("it ended", lambda: session.code is not None)
    assert (session.code, backend.do(session.fetch)) == (0, [("stdout", b"hello\n")])
    unit.do("end_session", "exec.1")
    backend.do(session.close)


def test_quit_ends_everything(backend: Backend) -> None:
    unit = backend.unit()
    unit.start()
    assert backend.runner.existing() == ["u.service"]
    unit.do("quit")
    assert unit.await_(Lost).gone
    backend.do(lambda: backend.runner.forget("u.service"))
    assert backend.runner.existing() == []


def test_nothing_fenced_starts_without_a_lease(backend: Backend) -> None:
    backend.set_lease(-1)
    unit = backend.unit(fenced=True)
    unit.do("remember", {"invocation": "one", "fence": 1})
    unit.do("run", "start.0", backend.main())
    assert unit.await_(Ended).fenced and not unit.seen(Started)


def test_fenced_units_stop_when_the_lease_expires(backend: Backend) -> None:
    """Other units keep running."""
    backend.set_lease(1000)
    fenced, free = backend.unit("fenced.service", fenced=True), backend.unit("free.service")
    fenced.start()
    free.start()
    backend.set_lease(0)
    assert fenced.await_(Ended).fenced
    assert not free.seen(Ended)


def test_an_abandoned_unit_is_killed_and_can_be_removed_later(process_backend: Backend) -> None:
    old = process_backend.unit()
    old.start()
    assert process_backend.answer(old.handle.abandon) is True
    assert process_backend.runner.existing() == ["u.service"]
    new = process_backend.unit()
    assert (new.hello.ends.get("main") or new.await_(Ended)).signal == signal.SIGKILL
    new.do("quit")
    assert new.await_(Lost).gone


def test_the_process_tree_and_the_log_of_a_unit(process_backend: Backend) -> None:
    unit = process_backend.unit()
    pid = unit.start().pid
    (row,) = process_backend.answer(process_backend.runner.running, "u.service", "", 0)
    assert (row.pid, row.depth) == (pid, 0)
    assert process_backend.answer(process_backend.runner.read_log, "u.service", 10, "", 0.0).lines == []


def test_a_probe_passes_or_fails_with_a_reason(process_backend: Backend) -> None:
    path = {"PATH": "/bin:/usr/bin"}
    assert process_backend.answer(process_backend.runner.probe, Probe("exec", "true", path, 60.0))[0]
    assert process_backend.answer(process_backend.runner.probe, Probe("exec", "test good = bad", path, 60.0)) == (
        False,
        "exit status 1",
    )


def test_boot_id_variables_ports_and_conditions(process_backend: Backend) -> None:
    runner = process_backend.runner
    assert runner.boot_id and runner.variable("NO_SUCH_VARIABLE") is None
    assert runner.free_port() != runner.free_port()
    assert process_backend.answer(runner.unmet, [], ("m1",)) is None
    with pytest.raises(OSError):
        runner.read_environment("/no/such/file")


def test_credentials_have_a_folder_for_each_unit(process_backend: Backend) -> None:
    credentials = process_backend.runner.credentials
    credentials.write("u.service", "", "", [(Secret("token", target="token"), b"s3cret")])
    assert credentials.folder("u.service") != credentials.folder("other.service")
    credentials.drop("u.service")


def test_images_are_fetched_ahead(engine_backend: Backend) -> None:
    """A failed pull reports its reason."""
    source = ImageSource("127.0.0.1:1/box:missing", "missing", 0, 0.0, None)
    assert "could not be pulled" in engine_backend.answer(engine_backend.runner.fetch, "u.service", source)
    assert engine_backend.answer(engine_backend.runner.find_version)
    engine_backend.do(lambda: engine_backend.runner.sweep_soon({"u.service"}))
