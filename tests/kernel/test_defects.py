"""An unexpected error is logged and counted, however it is caught, and its actor goes on."""

import logging

import pykka
import pytest

from kernel.actor import Actor, AskTimeout, MailboxFullError
from kernel.defects import REPEAT_S, report_if_defect, suppress_and_report
from kernel.errors import Failed
from kernel.ports.protocols import DiskError
from transport.errors import RemoteError

pytestmark = pytest.mark.provokes("m1/worker")
SECRET = "hunter" + "2"


class Worker(Actor):
    """Calls each message with itself."""

    def on_receive(self, message):
        return message(self)


def tolerating(error):
    def work(_):
        with suppress_and_report():
            raise error

    return work


@pytest.fixture
def worker(sim, caplog):
    caplog.set_level(logging.DEBUG, "argosy")
    return sim.system.spawn(Worker, name="worker")


def counted(sim):
    (sample,) = [one for one in sim.system.metrics() if one.name == "argosy_actor_defects"]
    return sample.value


def test_a_defect_is_logged_with_its_traceback_and_the_actor_goes_on(sim, worker, caplog):
    worker.ask(tolerating(AttributeError("no attribute 'nmae'")))
    assert "a defect in m1/worker" in caplog.text
    assert "in work\n    raise error\nAttributeError: no attribute 'nmae'" in caplog.text
    assert counted(sim) == 1
    assert sim.mailbox(worker).restarts == 0


@pytest.mark.parametrize(
    "error",
    [
        AskTimeout(),
        Failed(),
        RemoteError("busy", ""),
        MailboxFullError(),
        pykka.ActorDeadError(),
        DiskError("full"),
        OSError(),
    ],
    ids=lambda error: type(error).__name__,
)
def test_timeouts_and_refusals_stay_quiet(sim, worker, caplog, error):
    worker.ask(tolerating(error))
    assert not caplog.records and counted(sim) == 0


def test_each_repetition_is_counted_but_logged_only_after_a_pause(sim, worker, caplog):
    for _ in range(100):
        worker.ask(tolerating(TypeError()))
    assert (len(caplog.records), counted(sim)) == (1, 100)
    worker.ask(tolerating(NameError()))
    assert len(caplog.records) == 2
    sim.world.run(REPEAT_S + 1)
    worker.ask(tolerating(TypeError()))
    assert len(caplog.records) == 3


def test_no_data_is_quoted_by_the_error_or_its_causes(worker, caplog):
    def work(_):
        with suppress_and_report():
            try:
                int(SECRET)
            except ValueError:
                {}[SECRET]

    worker.ask(work)
    assert "ValueError" in caplog.text and "KeyError" in caplog.text
    assert SECRET not in caplog.text


@pytest.mark.parametrize("waits", [False, True])
def test_a_defect_in_an_answer_is_reported_once_where_it_occurs(sim, worker, caplog, waits):
    """An asker on another host gets only a code, and one that uses ``ask_all`` never sees an exception."""

    async def late(actor):
        await actor.sleep(1.0)
        actor.misspelled()

    with pytest.raises(AttributeError) as raised:
        worker.ask(late if waits else lambda actor: actor.misspelled())
    report_if_defect(raised.value)
    assert (len(caplog.records), counted(sim)) == (1, 1)
