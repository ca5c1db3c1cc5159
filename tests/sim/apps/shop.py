"""An application in the simulator: a database, a migration and three web servers, whose versions may fail."""

from __future__ import annotations

from typing import Any

import pytest

from actors.operator.command import Command
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.records import UNITS, UnitRecord, name_in
from argosy_core.rules.workloads import Ended, Process, Started

from ..ports.processes import SimHandle
from ..stage import Stage

#: Virtual seconds that a migration takes.
MIGRATION_S = 1.0
_OWN = "[X-Argosy]\nApplication=shop\n"
DB = "[Service]\nExecStart=/bin/serve {}\nRestart=always\n" + _OWN + "Update=monitor 1s, deadline 30s\n"
MIGRATE = (
    "[Unit]\nRequires=shop-db.service\nAfter=shop-db.service\n"
    "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/migrate {}\n" + _OWN
)
WEB = (
    "[Unit]\nRequires=shop-migrate.service\nAfter=shop-migrate.service shop-db.service\n"
    "[Service]\nExecStart=/bin/serve {}\nRestart=on-abnormal\n"
    + _OWN
    + "Port=http\nHealthCheck=http://:PORT/\nUpdate=monitor 2s, deadline 30s\n"
)


def files(db: str = "1", migrate: str = "1", web: str = "1", **more: str) -> list[dict[str, str]]:
    """Unit files with these versions; one that begins with ``bad`` fails.  ``more``: services that are like db."""
    texts = {"db": DB.format(db), "migrate": MIGRATE.format(migrate), "web@": WEB.format(web)}
    texts |= {name: DB.format(version) for name, version in more.items()}
    return [{"name": f"shop-{name}.service", "content": text} for name, text in texts.items()]


def arguments(texts: dict[str, str], replicas: int = 2) -> dict[str, Any]:
    """Those of ``app.deploy``; each template gets the same number of instances."""
    named = {f"shop-{name}" + ".service" * ("." not in name): text for name, text in texts.items()}
    return {
        "name": "shop",
        "files": [{"name": name, "content": text} for name, text in named.items()],
        "replicas": {name: replicas for name in named if "@." in name},
    }


def service(version: str = "1", more: str = "", update: str = "") -> str:
    """A file like that of db, with further sections and parts of ``Update=``."""
    return DB.format(version).replace("deadline 30s", f"deadline 30s, {update}") + more


def container(tag: str, more: str = "") -> str:
    """A container; the simulator cannot pull the tag ``missing``."""
    return f"[Container]\nImage=r.example/app:{tag}\nNetwork=none\n{_OWN}Update=monitor 1s\n{more}"


def exit_with(status: int, shim: Any, main: Any) -> None:
    """End the main process of a unit, unless it has ended already."""
    if shim.alive and shim.main is main:
        shim.main = None
        shim.workloads.ledger.ended(shim.unit, shim.workloads.machine.name)
        shim.ends["main"] = event = Ended(main.step, True, status)
        shim.emit(event)
        shim.end(0)


class Shop:
    """Deploys the application, and records which versions were started."""

    def __init__(self, stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
        self.stage, self.fleet, self.world = stage, stage.fleet, stage.world
        self.started: list[str] = []  # like ``web@1 2``
        self._last: dict[tuple[str, str], str] = {}  # the version, by unit and machine
        run = SimHandle.run

        def run_version(handle: SimHandle, step: str, command: Any) -> None:
            shim = handle._shim
            if shim is not None and isinstance(command, ContainerRun):
                self._last[shim.unit, shim.workloads.machine.name] = command.create["Image"].rpartition(":")[2]
            if (
                shim is None
                or not shim.alive
                or handle._closed
                or not isinstance(command, Process)
                or not shim.unit.startswith("shop-")
            ):
                run(handle, step, command)
                return
            program, version = command.argv
            self.started.append(f"{shim.unit.removeprefix('shop-').removesuffix('.service')} {version}")
            self._last[shim.unit, shim.workloads.machine.name] = version
            run(handle, step, command) if command.main else shim.emit(Started(step, False, 1))
            main, is_bad = shim.main, version.startswith("bad")

            def end() -> None:
                if shim.alive and shim.main is main:
                    if main is not None:
                        shim.main = None
                        shim.workloads.ledger.ended(shim.unit, shim.workloads.machine.name)
                    shim.ends["main" if main else step] = event = Ended(step, main is not None, int(is_bad))
                    shim.emit(event)
                    shim.end(0)

            if program == "/bin/migrate" or is_bad:
                self.world.call_later(MIGRATION_S if program == "/bin/migrate" else 0.3, end)

        monkeypatch.setattr(SimHandle, "run", run_version)

    def complete(self, unit: str) -> None:
        """Let the container of a job exit with 0."""
        self.stage.wait(lambda: bool(self.fleet.books.running.get(unit)))
        machine = self.stage.machine(self.stage.where(unit.removesuffix(".service")))
        shim = machine.place.shims[unit]
        main, shim.main = shim.main, None
        self.fleet.books.ended(unit, machine.name)
        shim.ends["main"] = event = Ended(main.step, True, 0)
        shim.emit(event)
        shim.end(0)

    def begin(self, replicas: int = 3, **versions: str) -> dict[str, Any]:
        plan: dict[str, Any] = self.fleet.do(
            "app.deploy", name="shop", files=files(**versions), replicas={"shop-web@.service": replicas}
        )
        return plan

    def deploy(self, replicas: int = 3, **versions: str) -> dict[str, Any]:
        """Deploy, and return the newest release once it has ended; ``started`` has only what it has started."""
        self.started.clear()
        self.begin(replicas, **versions)
        return self.ended()

    def release(self, texts: dict[str, str], replicas: int = 2) -> dict[str, Any]:
        """Begin a release with any files, by names like ``web@`` and ``backup.timer``; returns its plan."""
        self.started.clear()
        plan: dict[str, Any] = self.fleet.do("app.deploy", **arguments(texts, replicas))
        return plan

    def outcome(self, texts: dict[str, str], replicas: int = 2) -> str:
        """Deploy any files; returns why the release has failed or does not work, or nothing."""
        self.release(texts, replicas)
        release = self.ended()
        return str(release["reason"] or release["relapse"])

    def states(self) -> dict[str, str]:
        return {
            row["unit"].removeprefix("shop-").removesuffix(".service"): row["state"]
            for row in self.status()["services"]
        }

    def stored(self) -> dict[str, UnitRecord]:
        live = self.fleet.machines[0].host.raft.view.store.live
        return {name_in(UNITS, key): UnitRecord.load(item.value) for key, item in live.items() if key.startswith(UNITS)}

    def ended(self, seconds: float = 60.0) -> dict[str, Any]:
        deadline = self.world.now + seconds
        while not (release := self.releases()[-1])["ended"]:
            assert self.world.now < deadline, self.fleet.report(str(self.status()))
            self.world.run(0.25)
        return release

    def releases(self) -> list[dict[str, Any]]:
        return list(self.fleet.do("app.releases", name="shop"))

    def status(self) -> dict[str, Any]:
        return dict(self.fleet.do("app.status", name="shop"))

    def refusal(self, verb: str, **args: Any) -> str:
        future = self.fleet.machines[0].host.control.ask(Command(verb, args), block=False)
        self.world.run_until(lambda: future.done, 10)
        return str(future.error)

    def running(self) -> dict[str, str]:
        """The version of each service that runs."""
        return {
            unit.removeprefix("shop-").removesuffix(".service"): "+".join(self._last[unit, m] for m in machines)
            for unit, machines in self.fleet.books.running.items()
            if machines and unit.startswith("shop-") and "migrate" not in unit
        }

    def settles_on(self, db: str = "1", web: str = "1", replicas: int = 3, **more: str) -> None:
        """Wait until exactly these versions run."""
        wanted = {"db": db, **{f"web@{n}": web for n in range(1, replicas + 1)}, **more}
        assert self.world.run_until(lambda: self.running() == wanted, 60), self.fleet.report(str(self.running()))
