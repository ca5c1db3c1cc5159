"""The output of a health check reaches only those who may read the unit's log."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest

from actors.operator.command import Command
from argosy.control.access import FromToken, FromUser
from argosy.control.call import Right
from argosy.control.table import COMMANDS
from argosy.gateway.page_calls import Reply
from argosy.gateway.public_views import VERBS, PublicViews
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.workloads import HealthChanged
from kernel.errors import ArgosyError
from kernel.sim import Faults, World

from ..ports.processes import SimHandle
from ..shell import in_front_of
from ..updates.estate import WEB, Estate

LAST_LINE = "cannot connect with password=hunter2"
OUTPUT = f"connecting\ncritical: another line\n\x1b[31m{LAST_LINE}\x1b[0m\n"
CHECKED = f"{WEB}[Container]\nHealthCmd=true\n[X-Argosy]\nApplication=bank\n"
UNIT = "bank-api.service"


class Bank:
    """An application whose health check prints a password on the machines for which ``is_broken`` holds."""

    def __init__(self, estate: Estate, patch: pytest.MonkeyPatch) -> None:
        self.estate = estate
        self.is_broken = lambda machine: False
        run = SimHandle.run

        def run_and_check(handle: SimHandle, step: str, command: Any) -> None:
            run(handle, step, command)
            shim = handle._shim
            if isinstance(command, ContainerRun) and shim is not None and command.create.get("Healthcheck"):
                is_broken = self.is_broken(shim.workloads.machine.name)
                result = HealthChanged("unhealthy", OUTPUT) if is_broken else HealthChanged("healthy")
                shim.emit(HealthChanged("starting"))
                estate.world.call_later(1, lambda: shim.emit(result))

        patch.setattr(SimHandle, "run", run_and_check)
        self.deploy("api")

    def deploy(self, *services: str) -> None:
        files = [{"name": f"bank-{service}.container", "content": CHECKED} for service in services]
        self.estate.ask("app.deploy", name="bank", files=files)
        self.estate.wait(lambda: self.estate.ask("app.releases", name="bank")[-1]["ended"], 400)

    def fail_check(self) -> None:
        self.estate.machine(self.estate.where("bank-api")).place.shims[UNIT].emit(HealthChanged("unhealthy", OUTPUT))
        self.estate.world.run(5)

    def token(self, role: str, *applications: str) -> str:
        name = "-".join((role, *applications))
        return str(self.estate.ask("access.grant", name=name, role=role, applications=applications)["token"])

    def answer(self, token: str, verb: str, /, **args: Any) -> Any:
        """An empty token stands for root."""
        command = Command(verb, args)
        message = FromToken(token, "here", command) if token else FromUser("root", command)
        future = self.estate.fleet.machines[0].host.control.ask(message, block=False)
        assert self.estate.world.run_until(lambda: future.done, 60)
        if future.error is not None:
            raise future.error
        return future.value

    def listings(self, token: str) -> dict[str, str]:
        """The answers of all commands that any role may send."""
        answers = {}
        for verb, definition in COMMANDS.items():
            if definition.right is Right.LOOK:
                with suppress(ArgosyError):
                    answers[verb] = repr(self.answer(token, verb, **self._subject(verb)))
        return answers

    def public_view(self, verb: str) -> str:
        replies: list[Reply] = []
        page = PublicViews(self.estate.fleet.machines[0].host.control, lambda: 0.0)
        page.get(Command(verb, self._subject(verb)), replies.append)
        self.estate.wait(lambda: replies)
        return replies[0].body.decode()

    def _subject(self, verb: str) -> dict[str, str]:
        return (
            {"unit": UNIT, "machine": self.estate.where("bank-api")} if verb.startswith(("unit.", "machine.")) else {}
        )

    def disclosing(self, token: str) -> set[str]:
        listings = self.listings(token)
        assert not any("⟦" in answer for answer in listings.values())
        return {verb for verb, answer in listings.items() if "hunter2" in answer}


@pytest.fixture
def bank(monkeypatch: pytest.MonkeyPatch) -> Iterator[Bank]:
    with World(1, Faults()) as world:
        yield Bank(Estate(world, agents=1), monkeypatch)


def test_only_those_who_may_read_the_log_see_the_output(bank: Bank) -> None:
    bank.fail_check()
    for token in ("", bank.token("reader"), bank.token("operator", "bank")):
        assert bank.disclosing(token) >= {"unit.why", "doctor", "troubles", "events"}
        assert bank.answer(token, "unit.why", unit=UNIT)["reason"].endswith(f"health detail: {LAST_LINE}")
    assert bank.disclosing(bank.token("operator", "kiosk")) == set()


def test_the_open_page_withholds_the_output_in_all_its_views(bank: Bank) -> None:
    bank.fail_check()
    views = {verb: bank.public_view(verb) for verb in VERBS}
    assert {verb for verb, body in views.items() if "hunter2" in body or "⟦" in body} == set()
    assert f"unhealthy unit {UNIT}" in [trouble["summary"] for trouble in json.loads(views["troubles"])["troubles"]]


def test_an_operator_learns_why_a_new_service_has_failed_after_it_is_gone(bank: Bank) -> None:
    bank.is_broken = lambda machine: True
    bank.deploy("api", "worker")
    own = bank.token("operator", "bank")
    assert "hunter2" in bank.answer(own, "app.releases", name="bank")[1]["reason"]
    assert "doctor" in bank.disclosing(own)
    assert bank.disclosing(bank.token("operator", "kiosk")) == set()


def test_a_halted_round_keeps_the_output_out_of_its_alert(bank: Bank) -> None:
    estate = bank.estate
    bank.is_broken = lambda machine: machine in estate.updated()
    estate.update()
    estate.wait(lambda: any(f"{UNIT} does not work on" in message.body for message in estate.notified), 400)
    estate.wait(lambda: "'halted'" in bank.listings("")["machine.updates"], 60)
    assert not any("hunter2" in message.body for message in estate.notified)
    assert "machine.updates" in bank.disclosing("")
    assert bank.disclosing(bank.token("operator", "kiosk")) == set()


def test_the_output_cannot_forge_a_line_of_an_explanation(bank: Bank) -> None:
    bank.fail_check()
    with in_front_of(bank.estate.fleet) as shell:
        explanation = shell.ok("unit", "why", UNIT)
    assert f"health detail: {LAST_LINE}" in explanation and "another line" not in explanation
