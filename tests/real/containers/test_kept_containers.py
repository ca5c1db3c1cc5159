"""A real engine starts a unit's kept container again, and each start counts as a run of its own."""

from __future__ import annotations

import json
import signal
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace

import pytest

from argosy.drivers.container_guard import RECORD_FILE
from argosy.drivers.containers.mounts import engine_volumes
from argosy.drivers.containers.record import UNIT
from argosy_core.rules.container import arguments
from argosy_core.rules.container.kept import Keeping
from argosy_core.rules.unitfile import dialect, parser
from argosy_core.rules.workloads import Empty, Ended, Failed, Hello, Lost, Started

from ...waiting import wait_until
from ..engine import IMAGE, EngineHere
from . import test_containers
from .test_containers import Host, Unit, all_containers, before_merge, engine, host, make_host, write_lease

__all__ = ["engine", "host", "make_host"]
pytestmark = [*test_containers.pytestmark]

#: A program that prints one x for each start of its container, and exits with 3 on SIGUSR1.
COUNTING = (
    'Exec=/bin/sh -c \'trap "exit 0" TERM; trap "exit 3" USR1; echo -n x >> /starts; cat /starts; echo; '
    "while :; do sleep 0.1; done'"
)


def request(
    unit: Unit,
    *lines: str,
    keeping: Keeping | None = Keeping(),
    content_hash: str = "h",
    fence: int = 7,
    token: str = "",
    image: str = IMAGE,
) -> None:
    """Ask for a new run, which has an invocation of its own."""
    invocation = f"{len(unit.events):016}{id(unit):016x}"
    text = "\n".join(("[Container]", f"Image={image}", "Pull=never", "Network=none", COUNTING, *lines))
    spec = parser.load(unit.name, dialect.marked(text))[0].container
    assert spec is not None
    variables = {"INVOCATION_ID": invocation, "ARGOSY_TOKEN": token or invocation}
    asked = arguments.run_arguments(spec, unit.name, variables, {}, {}, {"password": b"secret"})

    def go() -> None:
        unit.handle.remember({"invocation": invocation, "fence": fence, "hash": content_hash})
        unit.handle.run("start.0", replace(asked, keeping=keeping))

    unit.host.on_loop(go)


def counts(unit: Unit) -> list[int]:
    """Return the number of starts that each run has printed."""
    return [len(line) for line in unit.log() if set(line) == {"x"}]


def start(unit: Unit, *lines: str, **options: object) -> str:
    """Begin a run, wait until it has printed its count, and return its container."""
    starts = len(unit.seen(Started))
    printed = len(counts(unit))
    request(unit, *lines, **options)  # type: ignore[arg-type]
    container = unit.await_(Started, starts + 1).container
    wait_until("its output", lambda: len(counts(unit)) > printed)
    return container


def end(unit: Unit, number: int = signal.SIGKILL) -> Ended:
    ends = len(unit.seen(Ended))
    unit.kill(number)
    unit.await_(Empty, ends + 1)
    return unit.seen(Ended)[-1]


def of_units(engine: EngineHere) -> list[str]:
    return [found["Id"] for found in all_containers(engine) if UNIT in found["Config"]["Labels"]]


@before_merge
def test_files_outlast_a_crash_and_a_stop_until_the_unit_leaves(host: Host, engine: EngineHere) -> None:
    unit = host.unit()
    lines = ("Secret=password", "Volume=rows:/rows")
    first = start(unit, *lines)
    assert end(unit, signal.SIGUSR1) == Ended("start.0", True, 3)
    assert start(unit, *lines) == first
    assert end(unit, signal.SIGTERM) == Ended("start.0", True, 0)
    assert start(unit, *lines) == first
    assert host.containers.engine.run_inside(first, ["cat", "/run/secrets/password"], {}, 60) == (b"secret", 0)
    assert end(unit).signal == signal.SIGKILL
    assert unit.log() == ["x", "xx", "xxx"]
    assert host.containers.engine.inspect(first).labels["argosy.generation"] == "7"
    host.on_loop(unit.handle.quit)
    unit.await_(Lost)
    assert all_containers(engine) == []


def test_the_next_host_process_adopts_a_later_run_and_learns_how_it_has_ended(make_host: Callable[..., Host]) -> None:
    unit = make_host().unit()
    container = start(unit)
    end(unit)
    start(unit)
    unit.host.end()
    stored = json.loads((unit.host.containers.folder(unit.name) / RECORD_FILE).read_text())

    unit = make_host().unit()
    engine = unit.host.containers.engine
    hello = unit.seen(Hello)[0]
    assert hello.keeper.container == container and not hello.ends
    assert stored["meta"]["invocation"] == engine.inspect(container).invocation != hello.notes["invocation"]
    unit.host.end()
    engine.kill(container, "SIGUSR1")
    wait_until("its end", lambda: not engine.inspect(container).running)

    unit = make_host().unit()
    engine.close()
    assert unit.seen(Hello)[0].ends["main"].code == 3
    assert start(unit) == container and counts(unit) == [1, 2, 3]


def test_files_outlast_a_restart_of_the_engine_and_a_lost_record(
    make_host: Callable[..., Host], engine: EngineHere
) -> None:
    unit = make_host().unit()
    container = start(unit)
    unit.host.end()
    engine.stop()
    (unit.host.containers.folder(unit.name) / RECORD_FILE).unlink()
    engine.start()
    unit = make_host().unit()
    assert unit.seen(Hello)[0].empty, "the engine has not started it"
    assert start(unit) == container and counts(unit) == [1, 2]


@pytest.mark.parametrize("is_watched", [True, False])
def test_a_service_that_the_engine_ends_in_its_shutdown_has_not_completed(
    make_host: Callable[..., Host], engine: EngineHere, is_watched: bool
) -> None:
    unit = make_host().unit()
    start(unit)
    if not is_watched:
        unit.host.end()
    engine.stop()
    engine.start()
    ended = unit.await_(Ended) if is_watched else make_host().unit().seen(Hello)[0].ends["main"]
    assert ended == Ended("start.0", True, signal=signal.SIGTERM)


@pytest.mark.parametrize("is_watched", [True, False])
def test_a_service_that_exits_by_itself_has_completed(
    make_host: Callable[..., Host], engine: EngineHere, is_watched: bool
) -> None:
    unit = make_host().unit()
    container = start(unit)
    if not is_watched:
        unit.host.end()
    with closing(engine.client()) as client:
        client.exec_start(client.exec_create(container, ["sh", "-c", "kill 1"]), detach=True)
        client.wait(container)
    ended = unit.await_(Ended) if is_watched else make_host().unit().seen(Hello)[0].ends["main"]
    assert ended == Ended("start.0", True, 0)


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"content_hash": "other"}, "its service was changed"),
        ({"fence": 8}, "placed anew"),
        ({"keeping": Keeping(secrets="other")}, "one of its secrets has changed"),
        ({"keeping": Keeping(needs_token=True)}, "its variable ARGOSY_TOKEN has changed"),
        ({"keeping": Keeping(objection="it was unhealthy")}, "it was unhealthy"),
    ],
)
def test_a_container_that_no_longer_fits_is_replaced(
    host: Host, engine: EngineHere, options: dict[str, object], reason: str
) -> None:
    unit = host.unit()
    start(unit)
    end(unit)
    second = start(unit, **options)
    assert counts(unit) == [1, 1] and of_units(engine) == [second]
    assert reason in unit.log()[1]


def test_the_edits_of_a_copied_secret_stay(host: Host) -> None:
    unit = host.unit()
    lines = ("Secret=password,target=/rules", "CopySecret=/rules")
    container = start(unit, *lines)
    host.containers.engine.run_inside(container, ["sh", "-c", "echo -n ' edited' >> /rules"], {}, 60)
    end(unit)
    assert start(unit, *lines) == container
    assert host.containers.engine.run_inside(container, ["cat", "/rules"], {}, 60) == (b"secret edited", 0)


def test_a_container_with_the_current_token_stays(host: Host) -> None:
    unit = host.unit()
    first = start(unit, keeping=Keeping(needs_token=True), token="same")
    end(unit)
    assert start(unit, keeping=Keeping(needs_token=True), token="same") == first


def test_a_tag_that_names_another_image_replaces_the_container(host: Host, engine: EngineHere) -> None:
    unit = host.unit()
    with closing(engine.client()) as client:
        client.tag(IMAGE, "argosy.test/moving", "1")
        first = start(unit, image="argosy.test/moving:1")
        end(unit)
        client.commit(first, "argosy.test/moving", "1")
    assert start(unit, image="argosy.test/moving:1") != first


def test_a_container_that_the_engine_cannot_start_again_is_replaced(host: Host, engine: EngineHere) -> None:
    unit = host.unit()
    first = start(unit)
    host.containers.engine.run_inside(first, ["rm", "/bin/sh"], {}, 60)
    end(unit)
    second = start(unit)
    assert of_units(engine) == [second] != [first] and not unit.seen(Failed)
    assert "it cannot be started again" in unit.log()[1]


def test_an_adopted_container_of_an_earlier_version_is_kept(host: Host) -> None:
    unit = host.unit()
    first = start(unit, keeping=None)
    host.on_loop(unit.handle.keep_container)
    end(unit)
    assert start(unit, keeping=Keeping(secrets="any")) == first


def test_a_stopped_container_holds_no_volume_or_name_and_can_be_discarded(host: Host, engine: EngineHere) -> None:
    unit = host.unit()
    start(unit, "Volume=rows:/rows")
    end(unit)
    engine_volumes.remove(host.containers.engine, "rows")
    assert not engine_volumes.exists(host.containers.engine, "rows")

    start(unit, "ContainerName=shop")
    end(unit)
    renamed = host.unit("renamed.service")
    assert [start(renamed, "ContainerName=shop")] == of_units(engine)

    end(renamed)
    host.on_loop(renamed.handle.discard_container)
    wait_until("its removal", lambda: not of_units(engine))


@before_merge
def test_the_fence_stops_each_run_and_is_blamed_for_no_other_end(host: Host) -> None:
    write_lease(host.base, 3600, 3600)
    unit = host.unit(fenced=True)
    container = start(unit)
    for run in (1, 3):
        write_lease(host.base, -1, 3600)  # Only the guard sends the stop signal.
        assert unit.await_(Ended, run).fenced
        unit.await_(Empty, run)
        write_lease(host.base, 3600, 3600)
        assert start(unit) == container
        assert end(unit, signal.SIGUSR1) == Ended("start.0", True, 3)
        assert start(unit) == container
