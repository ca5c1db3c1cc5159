"""What every runner of units does, as ``fleet/workloads.py`` says: real shims, a real engine, and the simulator."""

from __future__ import annotations

import signal

import pytest

from fleet.container.arguments import ImageSource
from fleet.unitfile.secrets import Secret
from fleet.workloads import Empty, Ended, Lost, Probe, Started

from .places import Place


def test_a_new_unit_is_empty(place: Place) -> None:
    hello = place.unit().hello
    assert (hello.notes, hello.processes, hello.ends, hello.empty) == ({}, {}, {}, True)


def test_a_main_process_runs_until_it_is_killed(place: Place) -> None:
    unit = place.unit()
    started = unit.start()
    assert (started.step, started.main) == ("start.0", True) and started.pid
    unit.do("kill", signal.SIGKILL, True)
    assert unit.await_(Ended) == Ended("start.0", True, 0, signal.SIGKILL)
    unit.await_(Empty)
    assert [type(event).__name__ for event in unit.events][:4] == ["Hello", "Started", "Ended", "Empty"]


def test_the_next_host_process_finds_what_runs(place: Place) -> None:
    """With the notes of the one before, whose handle reports nothing more."""
    old = place.unit()
    pid = old.start().pid
    old.do("close")
    new = place.unit()
    assert new.hello.notes == {"invocation": "one", "fence": 1} and not new.hello.empty
    assert {known: about.step for known, about in new.hello.processes.items()} == {pid: "start.0"}
    new.do("kill", signal.SIGKILL, True)
    new.await_(Empty)
    assert not old.seen(Ended)


def test_ends_are_kept_until_the_next_run(place: Place) -> None:
    unit = place.unit()
    unit.start()
    unit.do("kill", signal.SIGKILL, True)
    unit.await_(Empty)
    unit.do("close")
    again = place.unit()
    assert again.hello.ends["main"].exit.signal == signal.SIGKILL and again.hello.empty
    again.do("remember", {"invocation": "two", "fence": 1})
    again.do("kill", signal.SIGTERM, True)
    again.await_(Empty)  # commands are obeyed in order
    again.do("close")
    assert place.unit().hello.ends == {}


def test_a_signal_to_nothing_is_answered(place: Place) -> None:
    unit = place.unit()
    unit.do("kill", signal.SIGTERM, True)
    unit.await_(Empty)


def test_a_step_ends_by_itself(place: Place) -> None:
    unit = place.unit()
    unit.start()
    unit.do("run", "reload.0", place.step("/bin/true"))
    assert unit.await_(Ended) == Ended("reload.0", left=unit.await_(Ended).left)


def test_an_operators_command_is_heard(place: Place) -> None:
    unit = place.unit()
    unit.start()
    session = unit.enter("exec.1", place.step("/bin/echo", "hello"))
    place.until("it ended", lambda: session.code is not None)
    assert (session.code, place.do(session.fetch)) == (0, [("stdout", b"hello\n")])
    unit.do("end_session", "exec.1")
    place.do(session.close)


def test_quit_ends_everything(place: Place) -> None:
    unit = place.unit()
    unit.start()
    assert place.runner.existing() == ["u.service"]
    unit.do("quit")
    assert unit.await_(Lost).gone
    place.do(lambda: place.runner.forget("u.service"))
    assert place.runner.existing() == []


def test_nothing_fenced_starts_without_a_lease(place: Place) -> None:
    place.set_lease(-1)
    unit = place.unit(fenced=True)
    unit.do("remember", {"invocation": "one", "fence": 1})
    unit.do("run", "start.0", place.main())
    assert unit.await_(Ended).fenced and not unit.seen(Started)


def test_what_is_fenced_ends_with_the_lease(place: Place) -> None:
    """And what is not goes on."""
    place.set_lease(1000)
    fenced, free = place.unit("fenced.service", fenced=True), place.unit("free.service")
    fenced.start()
    free.start()
    place.set_lease(0)
    assert fenced.await_(Ended).fenced
    assert not free.seen(Ended)


def test_the_process_tree_and_the_log_of_a_unit(machine: Place) -> None:
    unit = machine.unit()
    pid = unit.start().pid
    (row,) = machine.answer(machine.runner.running, "u.service", "", 0)
    assert (row.pid, row.depth) == (pid, 0)
    assert machine.answer(machine.runner.read_log, "u.service", 10, "", 0.0).lines == []


def test_checks(machine: Place) -> None:
    """Passed or not, with a reason."""
    path = {"PATH": "/bin:/usr/bin"}
    assert machine.answer(machine.runner.probe, Probe("exec", "true", path, 60.0))[0]
    assert machine.answer(machine.runner.probe, Probe("exec", "test good = bad", path, 60.0)) == (
        False,
        "exit status 1",
    )


def test_what_a_supervisor_asks_of_its_machine(machine: Place) -> None:
    runner = machine.runner
    assert runner.boot_id and runner.variable("NO_SUCH_VARIABLE") is None
    assert runner.free_port() != runner.free_port()
    assert machine.answer(runner.unmet, [], ("m1",)) is None
    with pytest.raises(OSError):
        runner.read_environment("/no/such/file")


def test_credentials_have_a_folder_for_each_unit(machine: Place) -> None:
    credentials = machine.runner.credentials
    credentials.write("u.service", "", "", [(Secret("token", target="token"), b"s3cret")])
    assert credentials.folder("u.service") != credentials.folder("other.service")
    credentials.drop("u.service")


def test_images_are_fetched_ahead(harbour: Place) -> None:
    """Or the reason is given."""
    source = ImageSource("127.0.0.1:1/box:missing", "missing", 0, 0.0, None)
    assert "could not be pulled" in harbour.answer(harbour.runner.fetch, "u.service", source)
    assert harbour.answer(harbour.runner.find_version)
    harbour.do(lambda: harbour.runner.sweep_soon({"u.service"}))
