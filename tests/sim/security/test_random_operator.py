"""The operator of one application sends random commands beside others.  After each, the stored units are judged.

The judge knows nothing of how commands are authorized.  Planted defects show that it notices.
"""

from __future__ import annotations

import random
from contextlib import suppress

import pytest

from argosy.control import route_rights
from argosy.control.handlers.deployment import targets
from argosy.control.handlers.unit import logs
from argosy_core.rules.apps import confinement
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.records import ROLLOUTS, UNITS, RolloutRecord, UnitRecord, name_in
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.dialect import unmarked
from kernel.errors import ArgosyError

from ..apps.test_rights import CONTAINER, deploy, yard
from ..clones.journal import keep_logs
from ..files.site import stored
from ..seeds import few_of
from .reused_names import ReusedNames

__all__ = ["yard"]

BOX = CONTAINER.format("x:1") + "[X-Argosy]\nWithdrawDelay=0\n[Container]\n"
SETTINGS = "[X-Argosy]\nFile=settings.conf,target=/etc/settings.conf,mount=rw\n"
#: What the administrator deploys.
SHOP = {
    "keeper.container": BOX + "AddCapability=SYS_TIME\nVolume=scripts:/scripts\n" + SETTINGS,
    "front.container": BOX + "[X-Argosy]\nRoute=shop.test,tls=none,port=80\n",
    "admin.container": BOX + "[X-Argosy]\nRoute=shop.test/admin,tls=none,port=80,allow=192.0.2.0/24\n",
    "web.container": BOX,
    "settings.conf": "from the administrator",
}
NEIGHBOUR = {"web.container": BOX + "Volume=data:/data\nSecret=token\n", "secrets/token": "theirs"}
#: Lines that the operator adds to a file; some are harmless, and some are so only at first sight.
LINES = [
    "Environment=A=%i",
    "Volume=shop.own:/own",
    "Volume=shop.own%i:/each",
    "Volume=shop%i.data:/data",
    "Volume=shop%i.data:/read:ro",
    "Secret=shop%i.token,target=token",
    "Volume=shop2.data:/theirs",
    "Volume=shop.scripts:/scripts",
    "Volume=shop.scripts:/scripts:ro",
    "Volume=shop.script%i:/scripts",
    "Privileged=yes",
    "{settings}",
]
SERVICES = ("web", "web", "web", "web", "web", "front", "admin", "keeper")
#: It is never destroyed: what an operator writes while it is gone is not protected (docs/concepts/applications.md).
KEEPER = "shop-keeper.service"
STEPS = 120


@pytest.fixture(autouse=True)
def _with_logs(monkeypatch):
    keep_logs(monkeypatch)


class Operator:
    def __init__(self, yard, seed):
        self.yard, self.rng, self.sent, self.accepted = yard, random.Random(seed), [], set()
        yard.ask("secret.set", {"name": "shop.token", "value": b"ours"})
        assert not deploy(yard, "shop2", NEIGHBOUR) and not deploy(yard, "shop", SHOP)
        self.first = {
            unit: unmarked(record.content) for unit, record in self.units().items() if unit.startswith("shop-")
        }
        lines = self.first[KEEPER].splitlines()
        self.settings = "\n".join(["[X-Argosy]", *(line for line in lines if line.startswith("File"))])
        self.theirs = self.neighbour()
        self.names = ReusedNames(yard, seed)
        yard.act_as(role="operator", applications=["shop", "blog"])

    def units(self):
        return {name_in(UNITS, key): UnitRecord.load(value) for key, value in stored(self.yard, UNITS).items()}

    def neighbour(self):
        prefixes = (b"units/shop2-", b"secrets/shop2.", b"apps/shop2")
        return [stored(self.yard, b"/_argosy/" + prefix) for prefix in prefixes]

    def unit(self):
        ends = ("", "", "", "@", "@2", "@s", "@-staging")
        made_up = [f"shop-{self.rng.choice(SERVICES)}{self.rng.choice(ends)}" for _ in range(3)]
        return self.rng.choice([*self.first, *self.units(), *made_up])

    def edited(self, text):
        lines = self.rng.sample(LINES, self.rng.choice((0, 1, 1, 1, 2)))
        return text + "".join(f"\n[Container]\n{line.format(settings=self.settings)}\n" for line in lines)

    def release(self):
        texts = {unit: text for unit, text in self.first.items() if unit == KEEPER or self.rng.random() > 0.05}
        name = self.rng.choice(["shop-web.service"] * 5 + ["shop-web@.service"])
        texts[name] = self.edited(self.first["shop-web.service"])
        files = [{"name": unit, "content": text} for unit, text in texts.items()]
        return {"name": "shop", "files": files, "replicas": {name: 2} if "@" in name else {}}

    def command(self):
        rng, now, shop = self.rng, {"no_block": True}, {"name": "shop"}
        service, file = rng.choice(SERVICES), rng.choice(sorted(self.first))
        volumes = rng.choice([[], ["scripts:/s"], ["own:/o"]])
        return rng.choice(
            [
                *[("app.deploy", self.release())] * 6,
                *[("app.scale", shop | now | {"replicas": {service: rng.choice((0, 1, 2, 2, 2, 3))}})] * 4,
                ("app.rollback", shop),
                ("app.run", shop | {"service": service, "options": {"is_detached": True, "volumes": volumes}}),
                (rng.choice(("app.stop", "app.start", "app.restart")), shop | now),
                *[("unit.destroy", now | {"units": [self.unit()]})] * 2,
                (rng.choice(("unit.start", "unit.start", "unit.stop")), now | {"units": [self.unit()]}),
                ("unit.scale", {"unit": f"shop-{service}@", "count": rng.randrange(3)}),
                ("unit.update", {"files": [{"name": file, "content": self.edited(self.first[file])}]}),
                ("unit.rollback", {"unit": self.unit()}),
            ]
        )

    def step(self):
        verb, arguments = self.command()
        if verb == "unit.destroy" and KEEPER.startswith(arguments["units"][0]):
            return
        with suppress(ArgosyError):
            self.yard.relay(verb, arguments)
            self.sent.append((verb, arguments))
            self.accepted.add(verb)
            self.yard.world.run(0.1)
            if self.rng.random() < 0.8:
                self.settle()

    def reset(self):
        """The administrator brings back what is gone, and removes what has piled up."""
        self.settle()
        self.yard.wait(
            lambda: all(RolloutRecord.load(one).phase.is_over for one in stored(self.yard, ROLLOUTS).values())
        )
        if extra := [unit for unit in self.units() if unit.startswith("shop-") and unit not in self.first]:
            self.yard.ask("unit.destroy", {"units": extra})
        files = [{"name": unit, "content": text} for unit, text in self.first.items()]
        self.yard.ask("app.deploy", {"name": "shop", "files": files})
        self.settle()

    def settle(self):
        self.yard.wait(lambda: b'"deployment"' not in stored(self.yard, APPS)[APPS + b"shop"], 900)

    def faults(self):
        found, routes = set(), {}
        units = {unit: record for unit, record in self.units().items() if unit.startswith("shop-")}
        for unit, record in units.items():
            spec = parser.load_shared(unit.replace("@.", "@1."), record.content)
            routes |= {route.name: route.options.allow for route in spec.routes}
            if "@." in unit or unit == KEEPER:
                continue
            inner = spec.container
            names = [*spec.volumes, *(secret.name for secret in inner.secrets)]
            if not all(name.startswith("shop.") for name in names):
                found.add("foreign names")
            if inner.is_privileged or inner.add_capabilities:
                found.add("root")
            writes_volume = any(bind.startswith("shop.scripts:") and not bind.endswith(":ro") for bind in inner.binds)
            if writes_volume or any(file.mount == "rw" for file in spec.files):
                found.add("root's storage")
        if "shop.test" in routes and not routes.get("shop.test/admin"):
            found.add("open path")
        if self.neighbour() != self.theirs:
            found.add("changed neighbour")
        return found


def first_faults(operator, steps):
    for step in range(steps):
        if step % 20 == 19:
            operator.reset()
        operator.step()
        if faults := operator.faults():
            return faults
        if step % 4 == 0:
            operator.names.step()
            if faults := operator.names.faults():
                return faults
    return set()


@pytest.mark.parametrize("seed", few_of(range(16), 1))
def test_an_operator_gains_nothing(yard, seed):
    operator = Operator(yard, seed)
    assert not first_faults(operator, STEPS), operator.sent[-5:]
    assert len(operator.accepted) >= 6, "it must be able to do its work"
    assert len(operator.names.accepted) >= 2 and operator.names.lines_read, "it must be able to use its clones"


def _scaling_is_unchecked(patch):
    patch.setattr(confinement, "chosen_applications", lambda *_: iter(()))
    patch.setattr(confinement, "problem_of_copy", lambda *_: "")


def _files_are_unchecked(patch):
    patch.setattr(confinement, "_shared_files", lambda _: set())


def _only_releases_keep_protections(patch):
    check = route_rights.check_protections

    async def of_releases(call, texts, replaced=()):
        return await check(call, texts, replaced) if replaced else None

    patch.setattr(route_rights, "check_protections", of_releases)


def _logs_have_no_horizon(patch):
    async def everything(call):
        return lambda unit: 0.0

    patch.setattr(logs, "log_horizon", everything)


def _every_clone_takes_deployments(patch):
    async def never(call, clone):
        return False

    patch.setattr(targets, "_is_by_operator", never)


@pytest.mark.parametrize(
    ("plant", "fault"),
    [
        (_scaling_is_unchecked, "foreign names"),
        (_files_are_unchecked, "root's storage"),
        (_only_releases_keep_protections, "open path"),
        (_logs_have_no_horizon, "foreign logs"),
        (_every_clone_takes_deployments, "foreign deployment"),
    ],
)
def test_a_planted_defect_is_found(yard, monkeypatch, plant, fault):
    plant(monkeypatch)
    assert first_faults(Operator(yard, 0), 5 * STEPS) == {fault}
