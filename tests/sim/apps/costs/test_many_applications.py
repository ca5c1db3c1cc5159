"""What a voter does for one application must not depend on the others. The tests count calls, not seconds."""

import cProfile
from collections import Counter
from contextlib import closing
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from actors.operator.command import Command
from actors.operator.verbs.file import PIN_SECRET
from argosy.control.handlers.deployment import app_drafts, secret_versions
from argosy.control.troubles.availability import failover
from argosy_core.rules.ingress.records import ROUTES
from argosy_core.rules.network.services import ALIASES, SERVICES
from argosy_core.rules.records import PLACES, SECRETS, UNITS, key_of
from argosy_core.rules.troubles.failover.survival import ObstacleKind
from argosy_core.rules.unitfile import parser
from argosy_core.store import commands
from argosy_core.store.store import prefix_end
from bench.cores.timeline import Timeline
from bench.fleets.hollow_apps import Size
from bench.held.records import Generator
from bench.held.voter import Voter
from kernel.errors import Failed

SIZE = Size(machines=50, containers=60, applications=20)

pytestmark = pytest.mark.thorough("It simulates a large fleet.")


def started(size, folder):
    generator = Generator(size)
    generator.fill()
    voter = Voter(size, folder, Timeline(lambda: 0.0))
    voter.load(*generator.snapshot())
    voter.await_scheduler()
    voter.await_rest()
    voter.timeline.run(2.0)  # The voter completes its own record.
    return closing(voter)


@pytest.fixture
def voter(tmp_path):
    with started(SIZE, tmp_path) as voter:
        yield voter


def calls(work):
    """Return how often each function is called, by its qualified name."""
    with cProfile.Profile(builtins=False) as profile:
        work()
    entries = (entry for entry in profile.getstats() if not isinstance(entry.code, str))
    return sum((Counter({entry.code.co_qualname: entry.callcount}) for entry in entries), Counter())


def test_a_voter_accepts_the_generated_records_and_replaces_a_lost_machine(voter):
    store = voter.host.replica.store
    for prefix in (UNITS, PLACES, SERVICES, ALIASES, ROUTES):
        assert not store.live.has_changed(prefix, prefix_end(prefix), store.compact_revision), prefix
    assert not voter.troubles().troubles
    voter.lose_machine()
    assert voter.agents.started == 1


def test_the_actors_of_a_voter_share_more_parsed_files_than_the_smallest_caches_hold(tmp_path, monkeypatch):
    monkeypatch.setattr(parser, "TEMPLATES_MAX", 1)
    monkeypatch.setattr(parser, "_SMALL_MAX", 1)
    for cache in (parser._of_small, parser._of_templates):
        monkeypatch.setattr(cache, "capacity", 1)
        cache.cache_clear()
    with started(SIZE, tmp_path) as voter:
        assert calls(voter.doctor)["_read_stored"] < SIZE.applications


@pytest.mark.parametrize(
    ("function", "most"),
    [("counts_as_secret", SIZE.applications), ("is_older", SIZE.machines), ("lasting_refusal", 2 * SIZE.machines)],
)
def test_a_deployment_does_not_examine_every_secret_and_machine(voter, function, most):
    voter.deploy("first", 3)
    assert calls(lambda: voter.deploy("second", 3))[function] < most


def test_the_sites_of_an_application_are_found_without_the_routes_of_others(voter):
    status = Command("app.status", {"name": "app1", "sites": True})
    assert 0 < calls(lambda: voter.ask(status, object))["Inventory.put"] < SIZE.applications


def test_a_status_looks_for_devices_only_until_it_has_found_two_machines(voter):
    assert 0 < calls(lambda: voter.status("app1"))["lack"] < SIZE.machines


def test_alerts_search_the_file_of_a_container_for_secrets_once(voter):
    assert 0 < calls(voter.troubles)["mentioned"] <= SIZE.containers


def test_doctor_counts_containers_without_reading_each(voter):
    counted = calls(voter.doctor)
    assert counted["names_in_member_key"] == 0
    assert 0 < counted["names_in_endpoint_key"] < SIZE.containers


def test_doctor_finds_one_stopped_instance_among_many(tmp_path):
    with started(Size(machines=5, containers=40, applications=2), tmp_path) as voter:
        voter.ask(Command("unit.stop", {"units": ["app1-web@9.service"], "no_block": True}), object)
        stopped = [problem.summary for problem in voter.doctor().problems if problem.id.startswith("stopped/")]
    assert stopped == ["app1-web@9.service is stopped"]


def test_one_instance_stands_for_its_template_in_the_failover_of_a_large_fleet(tmp_path, monkeypatch):
    monkeypatch.setattr(failover, "LARGE_UNITS", 0)
    add = AsyncMock()
    monkeypatch.setattr(failover, "add", add)
    with started(Size(machines=5, containers=40, applications=2), tmp_path) as voter:
        secrets = key_of(SECRETS, "app0.")
        voter.write(commands.delete_range(secrets, prefix_end(secrets)))
        assert calls(voter.doctor)["_Ties.add"] < 10
        monkeypatch.setattr(failover, "_has_interchangeable_instances", lambda *_: False)
        assert calls(voter.doctor)["_Ties.add"] == 40
    of_few, of_all = (call.args[2] for call in add.await_args_list)
    assert of_few == of_all
    assert ObstacleKind.SECRET in {obstacle.kind for obstacle in of_few["app0"]}


def test_a_deleted_version_of_a_secret_makes_room_for_another(voter, monkeypatch):
    monkeypatch.setattr(secret_versions, "VERSIONS_BYTES_MAX", SIZE.applications * secret_versions._VERSION_BYTES_MIN)
    pin = PIN_SECRET("app0", "app0.another", b"value")
    with pytest.raises(Failed, match="versions_bytes_max"):
        voter.ask(pin, str)
    versions = key_of(SECRETS, "app0.password@")
    voter.write(commands.delete_range(versions, prefix_end(versions)))
    assert voter.ask(pin, str).startswith("app0.another@")


def test_the_number_of_applications_is_limited(voter, monkeypatch):
    monkeypatch.setattr(app_drafts, "APPS_LIMIT", replace(app_drafts.APPS_LIMIT, most=21))
    voter.deploy("first", 3)
    with pytest.raises(Failed, match=r"at most 21 applications$"):
        voter.deploy("second", 3)
