"""Machines in QEMU that form a cluster from user-data, and serve ``examples/picture``."""

from __future__ import annotations

import json
import re
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

import pytest

from argosy.cli.session import ClientSession
from transport.client import ClientTimeout

from ..real.cluster import run_argosy
from ..waiting import wait_until
from .machine import PATIENCE_S, SLOWDOWN, Machine, Rack
from .systems import PICTURE

#: Real seconds between two requests for the page.
REQUEST_S = 2.0
#: Seconds that a command may wait for an answer.
COMMAND_S = 900
#: The same for a poll, which may have gone to a machine that reboots.
_POLL_S = 30.0
#: Each login would start a user's service manager, and the scripts for the message of the day.
_CHEAP_LOGINS = "bootcmd: ['sed -i -e /pam_systemd/d -e /pam_motd/d /etc/pam.d/common-session /etc/pam.d/sshd']\n"
_CONTEXT = "/var/lib/argosy/context.toml"


class Fleet:
    def __init__(self, rack: Rack, image: Path, numbers: tuple[int, ...] = (1, 2, 3)) -> None:
        self.rack = rack
        self.machines = [Machine(rack, number, image) for number in numbers]
        self.context = rack.folder / "context.toml"
        self.signing_key = rack.folder / "signing.key"
        self._progress = ""
        endpoints = ",".join(f"{machine.address}:7001" for machine in self.machines)
        self._session = ClientSession(str(self.context), endpoints)
        rack.cleanup.callback(self._session.close)

    def attempt(self, *words: str, **variables: str) -> subprocess.CompletedProcess[str]:
        """Run a command in the rack's folder."""
        options = (f"--context={self.context}", f"--timeout={COMMAND_S}")
        return run_argosy(self.rack.folder, *options, *words, seconds=PATIENCE_S, before=self.rack.inside, **variables)

    def argosy(self, *words: str, **variables: str) -> str:
        """Return the output of a command; raise ``OSError`` if it fails."""
        done = self.attempt(*words, **variables)
        if done.returncode:
            raise OSError(f"{' '.join(words)}: {done.stderr}{done.stdout}")
        return done.stdout

    def ask(self, verb: str, **arguments: str) -> Any:
        """Return the answer to a verb.  The connection is kept, which spares the machines a handshake for each poll."""
        with self.rack.entered():
            try:
                return self._session.try_ask(verb, _POLL_S, **arguments)
            except ClientTimeout:
                self._session.close()
                raise

    def json(self, *words: str) -> Any:
        return json.loads(self.insist(*words, "--json"))

    def insist(self, *words: str) -> str:
        """Repeat a command until it succeeds: emulated machines may stall for seconds."""
        return wait_until(" ".join(words), lambda: [self.argosy(*words)], PATIENCE_S, look_s=5.0)[0]

    def form(self) -> None:
        """Boot three voters, which trust a key for releases."""
        for machine in self.machines:
            machine.shorten_boots()
        self.boot("voter")
        self.await_ready()
        self.trust_new_key()
        self.insist("release", "policy", "--commit-after", "2s")

    def trust_new_key(self) -> None:
        public = self.argosy("release", "keygen", str(self.signing_key)).strip()
        self.insist("release", "trust", "--public", public, "--key", str(self.signing_key))

    def boot(self, role: str) -> None:
        """Boot the first machine, then those that join it in this role."""
        first, *others = self.machines
        user_data = ("cluster", "user-data", "--ssh-key", f"{self.rack.key}.pub")
        first.give(self.argosy(*user_data, "--bootstrap", "--address", first.address) + _CHEAP_LOGINS)
        first.start()
        first.expect("finished at")
        await_context = f"until test -s {_CONTEXT}; do sleep 2; done; cat {_CONTEXT}"
        self.context.write_text(self.watch("the context", lambda: first.ssh(f"sudo sh -c '{await_context}'")))
        for machine in others:
            machine.give(self.insist(*user_data, "--role", role) + _CHEAP_LOGINS)
            machine.start()
        for machine in others:
            machine.expect("finished at")

    def await_ready(self) -> None:
        def states() -> list[tuple[str, bool]]:
            return [(row["state"], row["voter"]) for row in self.ask("machine.list")]

        self.watch("all voters are ready", lambda: states() == [("ready", True)] * len(self.machines))

    def watch[T](self, what: str, condition: Callable[[], T | None]) -> T:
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
            lambda: [row["health"] for row in self.ask("unit.list") if row["machine"]] == ["passing"] * 8,
        )

    def page(self) -> str:
        """Ask the machines in turn, as a browser does for a name with three addresses."""
        errors = []
        for machine in self.machines:
            try:
                with self.rack.entered(), closing(HTTPConnection(machine.address, 8080, timeout=3)) as connection:
                    connection.connect()
                    connection.sock.settimeout(60 * SLOWDOWN)
                    connection.request("GET", "/")
                    response = connection.getresponse()
                    if response.status != 200:
                        raise OSError(f"{machine.name} answers with status {response.status}")
                    return response.read().decode()
            except (OSError, HTTPException) as error:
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

    def publish(self, system: Path, version: str) -> int:
        """Publish a system, and return the bytes that had to be uploaded."""
        file = self.rack.folder / f"{version}.release"
        self.argosy("release", "build", str(system), str(file), "--version", version, "--sequence", version)
        self.argosy("release", "sign", str(file), "--key", str(self.signing_key))
        sent: int = self.json("release", "publish", str(file))["sent_bytes"]
        file.unlink()
        return sent

    def roll_out(self, system: Path, version: str) -> int:
        """Publish a system and start its rollout; returns the bytes that had to be uploaded."""
        sent = self.publish(system, version)
        self.insist("release", "rollout", version, "--waves", "100", "--soak", "1s", "--failures", "1")
        return sent

    def rollout(self) -> dict[str, Any]:
        """Return what ``release status`` shows, and print the changes, since a rollout takes many minutes."""
        status: dict[str, Any] = self.ask("release.status", channel="stable")
        progress = "; ".join(f"{row['machine']} {row['state']}: {row['reason']}" for row in status["machines"])
        if progress != self._progress:
            self._progress = progress
            print(time.strftime("%T"), progress, flush=True)
        return status

    def updates(self) -> list[dict[str, Any]]:
        """The state of each machine in a rollout that must not halt."""
        status = self.rollout()
        if status.get("halted"):
            pytest.fail(f"the rollout has halted: {status}")
        return list(status["machines"])

    def hashes(self) -> list[str]:
        return self.watch("the hashes", lambda: [row["system"] for row in self.ask("machine.list")])
