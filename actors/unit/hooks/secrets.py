"""The hooks that read a unit's secrets (``Secret=``) from the cluster before each run."""

from __future__ import annotations

from msgspec.structs import replace

from fleet.recovery import Notes
from fleet.unitfile import parser
from fleet.unitfile.spec import UnitSpec

from ..context import UnitContext
from ..drivers import ContainerDriver, ProcessDriver
from ..messages import ReadSecrets
from .hook import Hook, Waiter

#: The seconds to wait for an answer from the machine actor, which may itself be waiting for a slow voter.
READ_TIMEOUT_S = 25.0


class ProcessSecretsHook(Hook):
    """Writes the secrets and the token into the unit's credentials directory, and removes it after the run."""

    driver = ProcessDriver

    def allocate(self, spec: UnitSpec, notes: Notes) -> Notes:
        return replace(notes, credentials=self.context.secrets.folder())

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        values = await _read(self.context, spec, waiter)
        self.context.secrets.give(spec, self.context.workload.notes.invocation, values)

    def overrides(self, spec: UnitSpec, notes: Notes) -> dict[str, str]:
        return self.context.secrets.variables(spec, notes.invocation)

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        self.context.secrets.drop()


class ContainerSecretsHook(Hook):
    """Holds a container's secrets and registry login in memory during a run, for the creation of the container."""

    driver = ContainerDriver

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        self.context.secrets.for_container = await _read(self.context, spec, waiter)

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        self.context.secrets.for_container = {}


async def _read(context: UnitContext, spec: UnitSpec, waiter: Waiter) -> dict[str, bytes]:
    """Read the secrets that a unit needs, and return them by name. Those that do not exist are left out.

    If the unit pins a secret to a version, that version is returned under the secret's name. Raise ``ValueError`` if it
    was deleted.
    """
    names = tuple(parser.secret_names(spec))
    if not names:
        return {}
    values: dict[str, bytes] = await waiter.retry(
        lambda: context.turns.ask(context.machine, ReadSecrets(names), READ_TIMEOUT_S), "its secrets cannot be read yet"
    )
    for name, version in spec.secret_versions.items():
        if version in values:
            values[name] = values.pop(version)
        elif version in names:
            raise ValueError(f"secret {name} was deleted, with its old versions; set it, and deploy the application")
    return values
