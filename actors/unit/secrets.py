"""Holds the token and the secrets of a unit, and provides them to its processes as files and variables."""

from __future__ import annotations

from argosy_core.rules import unit_identity
from argosy_core.rules.records.sides import unit_of
from argosy_core.rules.unit_identity import TOKEN_FILE
from argosy_core.rules.unitfile.secrets import UNITS_OWN, Secret, resolve
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.workloads import Credentials
from kernel.ports.protocols import Rng


class UnitSecrets:
    """The secrets of one run of a unit."""

    def __init__(self, unit: str, machine: str, rng: Rng, credentials: Credentials) -> None:
        self.token = ""  # of the current start; empty if an earlier incarnation of the manager made it
        self.token_hash = ""
        self.for_container: dict[str, bytes] = {}  # by name; the engine provides them to the container
        self._unit = unit
        self._machine = machine
        self._rng = rng
        self._credentials = credentials
        self._invocation = ""
        self._variables: dict[str, str] = {}

    def make_token(self) -> None:
        """Give the unit a new token."""
        self.token = unit_identity.make_token(self._machine, unit_of(self._unit), self._rng.token())
        self.token_hash = unit_identity.token_hash(self.token)

    def give(self, spec: UnitSpec, invocation: str, secrets: dict[str, bytes]) -> None:
        """Provide the secrets to a run; raises ``ValueError`` or ``OSError`` with the reason why it cannot start."""
        variables, files = resolve(spec.secrets, secrets)
        token_file = (Secret(TOKEN_FILE, False, TOKEN_FILE, UNITS_OWN, UNITS_OWN, 0o400), self.token.encode())
        try:
            self._credentials.write(self._unit, spec.user, spec.group, [token_file, *files])
        except OSError, ValueError:
            if spec.secrets or spec.keys:
                raise
            # other units start without the token file; the shim reports an unknown User=, as systemd does
        self._invocation = invocation
        self._variables = variables

    def variables(self, spec: UnitSpec, invocation: str) -> dict[str, str]:
        """The variables of a run that hold secrets, or say where their files are."""
        out = dict(self._variables) if self._invocation == invocation else {}
        folder = self.folder()
        out["ARGOSY_TOKEN_FILE"] = f"{folder}/{TOKEN_FILE}"
        if any(not secret.is_variable for secret in spec.secrets):
            out["CREDENTIALS_DIRECTORY"] = folder
        return out

    def folder(self) -> str:
        """The directory in which the unit's processes find their secrets."""
        return str(self._credentials.folder(self._unit))

    def drop(self) -> None:
        """Forget the secrets, and remove their files."""
        self._invocation = ""
        self._variables = {}
        self._credentials.drop(self._unit)
