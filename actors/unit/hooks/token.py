"""The hook that provides the token with which a unit authenticates to the machine's API."""

from __future__ import annotations

from msgspec.structs import replace

from argosy_core.rules.recovery import Notes
from argosy_core.rules.unitfile.spec import UnitSpec

from .hook import Hook, Waiter


class TokenHook(Hook):
    """Passes the token to the unit in ``ARGOSY_TOKEN``, and keeps its hash in the run's notes.

    The manager creates the token before it asks for permission to start, because the hash is stored with that
    permission. The token itself is never stored, so a restarted manager knows only the hash.
    """

    def allocate(self, spec: UnitSpec, notes: Notes) -> Notes:
        return replace(notes, token_hash=self.context.secrets.token_hash)

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        secrets = self.context.secrets
        workload = self.context.workload
        if not secrets.token:  # An earlier incarnation of the manager began this start, and its token is lost.
            secrets.make_token()
            workload.note(replace(workload.notes, token_hash=secrets.token_hash))

    def variables(self, spec: UnitSpec, notes: Notes) -> dict[str, str]:
        token = self.context.secrets.token
        return {"ARGOSY_TOKEN": token} if token else {}

    def adopt(self, notes: Notes) -> None:
        secrets = self.context.secrets
        secrets.token_hash = secrets.token_hash or notes.token_hash
