"""The real command line in front of a simulated cluster."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, chdir, contextmanager
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from click.testing import CliRunner, Result

from actors.operator.command import Command
from argosy.cli.main import cli
from argosy.cli.session import ClientSession
from argosy.control.access import FromUser
from kernel.errors import ArgosyError
from kernel.sim import Faults, World
from transport import codec
from transport.errors import RemoteError

from .fleet import Fleet

SERVICE = "[Service]\nExecStart=/bin/serve\n"


class Shell:
    """Runs ``argosy`` as root on the first machine."""

    #: The addresses of names; any other name stands for itself, so that no real resolver is asked.
    dns: Mapping[str, set[str]] = {}

    def __init__(self, world: World, size: int, agents: int = 0, fleet: Fleet | None = None) -> None:
        self.world = world
        self.fleet = fleet or Fleet(1, size, world, agents=agents)
        if fleet is None:
            self.fleet.start()
        self.fleet.do("cluster.status")
        #: Sits between client and host, to imitate another version of either.
        self.relay: Callable[[str, dict[str, Any]], Any] = self.ask

    def send(self, message: Any) -> Any:
        """The control actor's answer; raises its refusal."""
        answers: list[Any] = []
        self.fleet.machines[0].host.control.ask(message, block=False).on_done(answers.append)
        assert self.world.run_until(lambda: bool(answers), 90)
        if answers[0].error is not None:
            raise answers[0].error
        return answers[0].value

    def ask(self, verb: str, args: dict[str, Any]) -> Any:
        """A command's answer; raises ``ValueError`` if a real connection could not carry it."""
        answer = self.send(FromUser("root", Command(verb, args)))
        codec.pack(answer)
        return answer

    def own_images(self, tags: list[str]) -> dict[str, Any]:
        """What the client's engine has; the engine of the machine that runs the tests is never asked."""
        return {}

    def run(self, *words: str | Path, cwd: Path | None = None, stdin: bytes | None = None) -> Result:
        with chdir(cwd or Path.cwd()), mock.patch("argosy.cli.images.docker.present", self.own_images):
            return CliRunner().invoke(cli, list(map(str, words)), input=stdin, catch_exceptions=False)

    def ok(self, *words: str | Path, cwd: Path | None = None) -> str:
        result = self.run(*words, cwd=cwd)
        assert result.exit_code == 0, result.output
        return result.stdout

    def units(self) -> set[str]:
        """The stored units, without ``.service``."""
        return {row["unit"].removesuffix(".service") for row in self.ask("unit.files", {})}


@contextmanager
def open_shell(size: int = 1, agents: int = 0) -> Iterator[Shell]:
    with World(1, Faults()) as world, _connected(Shell(world, size, agents)) as shell:
        yield shell


def in_front_of(fleet: Fleet) -> AbstractContextManager[Shell]:
    """The command line for a cluster that runs already."""
    return _connected(Shell(fleet.world, 0, fleet=fleet))


@contextmanager
def _connected(shell: Shell) -> Iterator[Shell]:
    world = shell.world
    with pytest.MonkeyPatch.context() as patch:

        def try_ask(_: ClientSession, verb: str, timeout: float | None = None, **args: Any) -> Any:
            world.run(0.05)  # so that a command which polls sees progress
            try:
                return shell.relay(verb, args)
            except ArgosyError as error:
                raise RemoteError(error.code, str(error)) from None

        patch.setattr(ClientSession, "try_ask", try_ask)
        patch.setattr("argosy.cli.commands.deploy.POLL_S", 0)
        patch.setattr(
            "argosy.cli.apps.sites.look_up", lambda names: {name: shell.dns.get(name, {name}) for name in names}
        )
        yield shell
