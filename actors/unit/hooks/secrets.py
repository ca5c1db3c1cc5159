"""The hooks that read a unit's secrets (``Secret=``) from the cluster before each run."""

from __future__ import annotations

from functools import partial

from msgspec.structs import replace

from argosy_core.rules.recovery import Notes
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.spec import UnitSpec
from kernel.defects import report_if_defect, suppress_and_report
from kernel.mailbox import Promise

from ..context import UnitContext
from ..drivers import ContainerDriver, ProcessDriver
from ..messages import ReadSecrets
from .hook import Hook, Waiter

#: The seconds to wait for an answer from the machine actor, which may itself be waiting for a slow voter.
READ_TIMEOUT_S = 25.0
#: The seconds between two checks whether the lease was lost while a restart waits for that answer.
_LEASE_CHECK_S = 0.25
#: The seconds between two attempts to read the secrets of an adopted run.
_RESUME_AGAIN_S = 5.0


class _SecretsHook(Hook):
    """Reads a unit's secrets, and keeps them in memory so that it can restart automatically without a quorum."""

    def __init__(self, context: UnitContext) -> None:
        super().__init__(context)
        # The values that the last run was given, by their stored names.
        self._last: dict[str, bytes] | None = None
        # The stored names of the secrets that are being read for an adopted run, if any.
        self._resuming: tuple[str, ...] = ()

    def resume(self, spec: UnitSpec) -> None:
        names = tuple(parser.secret_names(spec))
        if names and self._last is None and not self._resuming and not self.context.workload.fenced:
            self._resuming = names
            self.context.turns.start_task(self._read_ahead(names))

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        if not is_restarting:
            self._last = None
            self._resuming = ()

    async def _read_ahead(self, names: tuple[str, ...]) -> None:
        """Read the secrets of an adopted run while there is a quorum, since the earlier manager's memory is lost."""
        while self._resuming is names and self._last is None:
            with suppress_and_report():
                values = await self._ask(names)
                if self._resuming is names and self._last is None:
                    self._last = values
                return
            await self.context.turns.sleep(_RESUME_AGAIN_S)

    async def _read(self, spec: UnitSpec, waiter: Waiter) -> dict[str, bytes]:
        """Read the secrets that a unit needs, and return them by name. Those that do not exist are left out.

        If the unit pins a secret to a version, that version is returned under the secret's name. Raise ``ValueError``
        if it was deleted.
        """
        names = tuple(parser.secret_names(spec))
        if not names:
            return {}
        self._last = await waiter.retry(partial(self._current_or_last, names), "its secrets cannot be read yet")
        values = dict(self._last)
        for name, version in spec.secret_versions.items():
            if version in values:
                values[name] = values.pop(version)
            elif version in names:
                raise ValueError(f"secret {name} was deleted; set it to its former value: argosy secret set {name}")
        return values

    async def _current_or_last(self, names: tuple[str, ...]) -> dict[str, bytes]:
        """Return the stored values, or those of the last run as soon as the machine is without its lease.

        A unit that stops with the lease always waits for the store.
        """
        context = self.context
        last = self._last
        if last is None or context.workload.fenced:
            return await self._ask(names)
        if not context.holds_lease():
            return last
        answer = Promise()

        async def ask() -> None:
            try:
                answer.reply(await self._ask(names))
            except Exception as error:
                report_if_defect(error)
                answer.fail(error)

        def check_lease() -> None:
            if not context.holds_lease():
                answer.reply(last)

        context.turns.start_task(ask())
        timer = context.turns.every(_LEASE_CHECK_S, check_lease)
        try:
            values: dict[str, bytes] = await answer
        finally:
            timer.cancel()
        return values

    async def _ask(self, names: tuple[str, ...]) -> dict[str, bytes]:
        """Read secrets from the store, which needs a quorum."""
        values: dict[str, bytes] = await self.context.turns.ask(
            self.context.machine, ReadSecrets(names), READ_TIMEOUT_S
        )
        return values


class ProcessSecretsHook(_SecretsHook):
    """Writes the secrets and the token into the unit's credentials directory, and removes it after the run."""

    driver = ProcessDriver

    def allocate(self, spec: UnitSpec, notes: Notes) -> Notes:
        return replace(notes, credentials=self.context.secrets.folder())

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        values = await self._read(spec, waiter)
        self.context.secrets.give(spec, self.context.workload.notes.invocation, values)

    def overrides(self, spec: UnitSpec, notes: Notes) -> dict[str, str]:
        return self.context.secrets.variables(spec, notes.invocation)

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        super().clean_up(spec, is_restarting)
        self.context.secrets.drop()


class ContainerSecretsHook(_SecretsHook):
    """Holds a container's secrets and registry login in memory during a run, for the creation of the container."""

    driver = ContainerDriver

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        self.context.secrets.for_container = await self._read(spec, waiter)

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        super().clean_up(spec, is_restarting)
        self.context.secrets.for_container = {}
