"""A voter that starts with a large fleet reads each record a bounded number of times."""

import zlib
from collections import Counter

import pytest

from actors.images import stored
from argosy_core.store.sets import INFLATED_MAX
from bench.cores.timeline import Timeline
from bench.fleets.hollow_apps import Size
from bench.held.records import Generator
from bench.held.voter import Voter

#: The states of each machine are deflated together, and the store cannot keep all of these sets inflated.
SIZE = Size(machines=INFLATED_MAX + 22, containers=3_000, applications=20)


@pytest.fixture(scope="module")
def calls(tmp_path_factory):
    """Count the expensive calls until the voter has checked every unit, deployed, listed its problems and cleaned."""
    generator = Generator(SIZE)
    generator.fill()
    snapshot = generator.snapshot()
    counts = Counter()

    def counted(function):
        def call(*args):
            counts[function.__name__] += 1
            return function(*args)

        return call

    voter = Voter(SIZE, tmp_path_factory.mktemp("voter"), Timeline(lambda: 0.0))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(zlib, "decompressobj", counted(zlib.decompressobj))
        patch.setattr(stored, "usage_of", counted(stored.usage_of))
        patch.setattr(stored.StoredImages, "read", counted(stored.StoredImages.read))
        voter.load(*snapshot)
        voter.await_scheduler()
        voter.await_rest()
        voter.deploy("new", 5)
        voter.until("the list of problems", lambda: not voter.troubles().unchecked)
        voter.until("a cleaning of images", lambda: counts["read"] > 0)
        voter.timeline.run(1.0)
        voter.close()
    return counts


def test_the_states_of_a_machine_are_not_inflated_again_for_each_unit(calls):
    assert SIZE.machines <= calls["decompressobj"] <= 10 * SIZE.machines


def test_no_file_is_searched_for_images_while_none_could_be_removed(calls):
    assert calls["usage_of"] == 0


def test_a_state_that_arrives_between_a_move_and_the_next_pass_does_not_crash_the_scheduler(tmp_path):
    size = Size(machines=40, containers=1_000, applications=200)
    generator = Generator(size)
    generator.fill()
    voter = Voter(size, tmp_path, Timeline(lambda: 0.0))
    voter.load(*generator.snapshot())
    voter.await_scheduler()
    voter.await_rest()
    voter.lose_machine()
    restarts = voter.host.actors.system.stats["Scheduler"].restarts
    voter.close()
    assert restarts == 0
