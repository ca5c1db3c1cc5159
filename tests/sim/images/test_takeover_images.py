"""The standby of an only voter keeps every image, so that a takeover needs no registry."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from actors.images import cleaner
from actors.leader.images import standby_images
from actors.operator.verbs.backups.standby import TAKEOVER_PLAN
from argosy_core.rules.images import names
from argosy_core.rules.images.port import LocalImage
from argosy_core.rules.standby.takeover import Choices
from kernel.sim import Faults, World

from ..apps.test_rights import deploy
from ..ports.images import RATE_LIMITED, SimRegistry
from ..shell import in_front_of
from .yard import Yard

SERVICE = "[X-Argosy]\nUpdate=monitor 0s\n[Container]\nNetwork=none\nRetry=0\nImage={}\n"
WITH_DATA = SERVICE + "Volume=data:/data\n"
JOB = "[Service]\nType=oneshot\n[Container]\nNetwork=none\nRetry=0\nImage={}\n"
OLD, NEW = (f"sha256:{digit * 64}" for digit in "12")


class Pair(Yard):
    """m1 is the only voter.  m2 is off until :meth:`join`."""

    def __init__(self, world, folder):
        self.wait = lambda condition: None  # for both machines
        super().__init__(world, folder, 2)
        del self.wait
        self.world.run(5)

    def prepare(self):
        self.registry = SimRegistry(pull_s=1.0)
        self.fleet.founders = frozenset({"m1"})

    def join(self):
        self.fleet.join("m2")

    def spares(self):
        return set(self.engines["m2"].pulled)

    def findings(self):
        found = self.ask("app.status", {"name": "shop", "findings": True})["findings"]
        return [finding for finding in found if finding["id"].startswith("standby-image/")]

    def start(self, name, text):
        (self.folder / name).write_text(text)
        self.ok("unit", "start", self.folder / name)


@pytest.fixture
def pair(tmp_path) -> Iterator[Pair]:
    with World(1, Faults()) as world:
        made = Pair(world, tmp_path)
        with in_front_of(made.fleet) as shell:
            shell.relay = lambda verb, args: made.relay(verb, args)
            yield made


def test_it_gets_the_images_of_services_with_data_timers_and_single_units(pair):
    built = pair.push("built:1", b"layer")["digest"]
    files = {
        "db.container": WITH_DATA.format("r.test/db:1"),
        "web.container": SERVICE.format("built:1"),
        "nightly.container": JOB.format("r.test/nightly:1"),
        "nightly.timer": "[Timer]\nOnCalendar=yearly\n",
    }
    assert not deploy(pair, "shop", files)
    pair.start("lone.container", WITH_DATA.format("r.test/lone:1"))
    pair.join()
    wanted = {f"r.test/{name}:1" for name in ("db", "nightly", "lone")}
    wanted.add(names.in_engine(names.pinned("built:1", built)))
    pair.wait(lambda: pair.spares() == wanted, seconds=90)
    assert not pair.findings()

    pair.world.run(70)
    store = pair.fleet.leader().host.raft.view.store
    revision = store.revision
    pair.ok("image", "prune")
    pair.world.run(130)
    assert pair.spares() == wanted
    assert store.revision - revision <= 1, "only the command is logged"


def test_the_status_says_why_an_image_is_missing_until_it_has_arrived(pair):
    assert not deploy(pair, "shop", {"db.container": WITH_DATA.format("r.test/db:1")})
    pair.engines["m2"].is_short = True
    pair.join()
    pair.wait(pair.findings)
    (finding,) = pair.findings()
    assert "m2 would have to fetch r.test/db:1" in finding["summary"] and "short of space" in finding["reason"]
    assert not pair.spares()

    pair.engines["m2"].is_short = False
    pair.registry.refusal = RATE_LIMITED
    pair.wait(lambda: RATE_LIMITED in pair.findings()[0]["reason"], seconds=120)
    pair.registry.refusal = ""
    pair.wait(lambda: not pair.findings(), seconds=300)
    assert pair.spares() == {"r.test/db:1"}


def test_the_plan_of_a_takeover_learns_what_is_missing_without_a_quorum(pair):
    assert not deploy(pair, "shop", {"db.container": WITH_DATA.format("r.test/db:1")})
    pair.start("eager.container", WITH_DATA.format("r.test/eager:1") + "Pull=always\n")
    pair.start("lone.container", WITH_DATA.format("r.test/lone:1"))
    pair.join()
    pair.wait(lambda: len(pair.spares()) == 3)
    pair.machines["m1"].crash(power=True)
    pair.world.run(20)
    pair.engines["m2"].pulled.remove("r.test/db:1")
    eager, db = (note for note in pair.send(TAKEOVER_PLAN(Choices()))["notes"] if "r.test" in note)
    assert "eager.service" in eager and "Pull=always" in eager
    assert "shop-db.service cannot start until it has fetched r.test/db:1" in db


def test_machine_add_says_what_the_second_server_is(pair, monkeypatch):
    monkeypatch.setattr("argosy.cli.provision.addition.add_machines", lambda _, names, __: list(names))
    assert "standby" not in pair.run("machine", "add", "m1").stderr
    pair.join()
    pair.world.run(10)
    said = pair.run("machine", "add", "m2").stderr
    assert "m2 is a standby" in said and "If m1 is lost, take over with 'argosy cluster takeover'" in said


def test_the_image_of_a_superseded_release_goes(pair, monkeypatch):
    monkeypatch.setattr(cleaner, "CLEAN_S", 30.0)
    assert not deploy(pair, "shop", {"db.container": WITH_DATA.format("r.test/db:1")})
    pair.join()
    pair.wait(pair.spares)
    pair.world.run(70)
    assert not deploy(pair, "shop", {"db.container": WITH_DATA.format("r.test/db:2")})
    pair.wait(lambda: pair.spares() == {"r.test/db:2"}, seconds=120)
    assert {"r.test/db:1", "r.test/db:2"} <= set(pair.engines["m1"].pulled)


def test_it_follows_the_digest_that_a_tag_has_on_the_first_server(pair):
    tag = "r.test/lone:1"
    pair.engines["m1"].images[tag] = pair.engines["m2"].images[tag] = LocalImage(OLD)
    pair.start("lone.container", WITH_DATA.format(tag))
    pair.join()
    pair.wait(lambda: tag in pair.spares())
    pair.world.run(2 * standby_images.ROUND_S + 60)
    assert [image for machine, image in pair.registry.requests if machine == "m2"] == [f"{tag}@{OLD}"]

    pair.engines["m1"].images[tag] = LocalImage(NEW)
    pair.wait(lambda: ("m2", f"{tag}@{NEW}") in pair.registry.requests, seconds=90)
