"""Machines in QEMU that form a cluster from user-data, and serve ``examples/picture``."""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from ..real.cluster import argosy_command
from ..waiting import T, wait_until
from .machine import PATIENCE_S, Machine, Rack
from .systems import PICTURE

#: Seconds between two requests for the page.
REQUEST_S = 1.0


class Fleet:
    def __init__(self, rack: Rack, image: Path, numbers: tuple[int, ...] = (1, 2, 3)) -> None:
        self.rack = rack
        self.machines = [Machine(rack, number, image) for number in numbers]
        self._context, self._signing_key = rack.folder / "context.toml", str(rack.folder / "signing.key")

    def argosy(self, *words: str) -> str:
        return self.rack.run(argosy_command(), "--context", str(self._context), "--timeout", "300", *words)

    def json(self, *words: str) -> Any:
        return json.loads(self.insist(*words, "--json"))

    def insist(self, *words: str) -> str:
        """Repeat a command until it succeeds: emulated machines may stall for seconds."""
        return wait_until(" ".join(words), lambda: [self.argosy(*words)], PATIENCE_S)[0]

    def form(self) -> None:
        """Boot three voters, which trust a key for releases."""
        self.boot("voter")
        self.await_ready()
        public = self.argosy("release", "keygen", self._signing_key).strip()
        self.insist("release", "trust", "--public", public, "--key", self._signing_key)

    def boot(self, role: str) -> None:
        """Boot the first machine, then those that join it in this role."""
        first, *others = self.machines
        user_data = ("cluster", "user-data", "--ssh-key", f"{self.rack.key}.pub")
        first.give(self.argosy(*user_data, "--bootstrap", "--address", first.address))
        first.start()
        first.expect("finished at")
        context = wait_until("the context", lambda: first.ssh("sudo cat /var/lib/argosy/context.toml"), PATIENCE_S)
        self._context.write_text(context)
        for machine in others:
            machine.give(self.insist(*user_data, "--role", role))
            machine.start()
        for machine in others:
            machine.expect("finished at")

    def await_ready(self) -> None:
        def states() -> list[tuple[str, bool]]:
            return [(row["state"], row["voter"]) for row in self.json("machine", "list")]

        self.watch("three voters are ready", lambda: states() == [("ready", True)] * 3)

    def watch(self, what: str, condition: Callable[[], T | None]) -> T:
        """Wait with a long poll interval, which leaves the CPUs to the machines."""
        return wait_until(what, condition, 2 * PATIENCE_S, look_s=5.0)

    def start_example(self) -> None:
        """Start two load balancers on port 8080, in front of six API servers."""
        self.insist("kv", "put", "/config/db", "db1")
        for name, port in (("api@.service", "http"), ("lb@.service", "http:8080")):
            text = (PICTURE / name).read_text().replace("@PYTHON@", "/usr/bin/python3")
            text = text.replace("@PICTURE@", "/opt/picture").replace("@PATH@", "/usr/sbin:/usr/bin")
            text = text.replace("[Service]", "[Service]\nEnvironment=BIND=0.0.0.0").replace("=http\n", f"={port}\n")
            text = (
                re.sub(r"(HealthInterval|HealthTimeout)=.*", r"\1=5s", text) + "HealthRetries=6\nHealthStartPeriod=0\n"
            )
            (self.rack.folder / name).write_text(text)
            self.insist("unit", "submit", str(self.rack.folder / name))
        self.insist("unit", "start", "--no-block", "api@{1..6}", "lb@{1..2}")
        self.await_units()

    def await_units(self) -> None:
        self.watch(
            "all units are healthy",
            lambda: [row["health"] for row in self.json("unit", "list") if row["machine"]] == ["passing"] * 8,
        )

    def page(self) -> str:
        """Ask the machines in turn, as a browser does for a name with three addresses."""
        errors = []
        for machine in self.machines:
            try:
                return self.rack.run(
                    "curl",
                    "-fsS",
                    "--noproxy",
                    "*",
                    "--connect-timeout",
                    "3",
                    "-m",
                    "60",
                    f"http://{machine.address}:8080/",
                )
            except OSError as error:
                errors.append(error)
        raise OSError(errors)

    @contextmanager
    def page_stays_available(self) -> Iterator[None]:
        pages: list[str] = []
        failures: list[OSError] = []
        done = threading.Event()

        def browse() -> None:
            while not done.wait(REQUEST_S):
                try:
                    pages.append(self.page())
                except OSError as error:
                    failures.append(error)

        self.await_units()
        thread = threading.Thread(target=browse)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
        print(f"{len(pages)} requests were answered, {len(failures)} failed")
        assert pages and not failures

    def roll_out(self, system: Path, version: str) -> int:
        """Publish a system and start its rollout; returns the bytes that had to be uploaded."""
        file = str(system.with_suffix(".release"))
        self.argosy("release", "build", str(system), file, "--version", version, "--sequence", version)
        self.argosy("release", "sign", file, "--key", self._signing_key)
        sent: int = self.json("release", "publish", file)["sent_bytes"]
        self.insist("release", "rollout", version, "--waves", "100", "--soak", "1s", "--failures", "1")
        return sent

    def updates(self) -> list[dict[str, Any]]:
        """The state of each machine in a rollout that must not halt."""
        status = self.json("release", "status")
        if status.get("halted"):
            pytest.fail(f"the rollout has halted: {status}")
        return list(status["machines"])

    def hashes(self) -> list[str]:
        return [row["system"] for row in self.json("machine", "list")]
