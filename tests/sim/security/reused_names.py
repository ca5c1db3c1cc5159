"""The operator of ``blog`` and an administrator use the same few names for clones and applications, at random."""

from __future__ import annotations

import random
from contextlib import suppress

from argosy_core.rules.apps.clones.records import CLONES, CloneRecord
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.records import UNITS, key_of
from kernel.errors import ArgosyError

from ..clones.site import container, release
from ..files.site import stored

NAMES = ("trial", "trial", "trial", "trial-2")
SERVICES = ("web", "web", "2-web")


def project(name: str, says: str, service: str = "web"):
    return release({service: container(f"Environment=SAYS={says}", app=name)}, name)


class ReusedNames:
    """Whatever is not the operator's says ``secret``, in its file and in its log."""

    def __init__(self, yard, seed):
        self.yard, self.rng, self.accepted, self.lines_read = yard, random.Random(seed), set(), set()
        yard.ask("app.deploy", project("blog", "hello"))
        yard.ask("app.deploy", project("payroll", "secret"))

    def step(self):
        rng, yard = self.rng, self.yard
        name, service = rng.choice(NAMES), rng.choice(SERVICES)
        removal = {"name": name, "no_block": True}
        record = stored(yard, CLONES).get(key_of(CLONES, name))
        if record is None and key_of(APPS, name) not in stored(yard, APPS):
            choices = [
                *[(yard.relay, "app.clone", {"name": "blog", "clone": name, "ttl": rng.choice((5, 600, 600))})] * 2,
                (yard.ask, "app.clone", {"name": "payroll", "clone": name}),
                (yard.ask, "app.deploy", project(name, "secret", service)),
            ]
        elif record is not None and CloneRecord.load(record).source == "blog":
            choices = [
                (yard.relay, "app.deploy", project(name, "hello", service)),
                (yard.ask, "app.deploy", project(name, "secret", service)),
                (yard.relay, "app.remove", removal),
            ]
        else:
            choices = [*[(yard.ask, "app.remove", removal)] * 3, (yard.relay, "app.remove", removal)]
        send, verb, arguments = rng.choice(choices)
        with suppress(ArgosyError):
            send(verb, arguments)
            if send == yard.relay:
                self.accepted.add(verb)
            yard.world.run(1)

    def faults(self):
        found = set()
        for key, value in stored(self.yard, CLONES).items():
            name = key.removeprefix(CLONES).decode()
            if CloneRecord.load(value).source != "blog":
                continue
            units = stored(self.yard, UNITS + f"{name}-".encode()).values()
            if any(f'"app:{name}"'.encode() in unit and b"secret" in unit for unit in units):
                return {"foreign deployment"}
            with suppress(ArgosyError):
                streams = self.yard.relay("unit.logs", {"app": name, "earlier": True})["streams"]
                self.lines_read.update(line[1] for stream in streams for line in stream["lines"])
        if "secret" in self.lines_read:
            found.add("foreign logs")
        return found
