"""Verbs about secrets."""

from __future__ import annotations

from msgspec import Struct

from argosy_core.rules.images import logins
from argosy_core.rules.unitfile import secrets
from kernel.errors import BadRequest

from ..arguments import Arguments
from ..verb import Verb


class SecretArguments(Arguments, frozen=True):
    """A secret by its name, or the login of a registry, as ``HOST[/PATH]``."""

    name: str = ""
    registry: str = ""

    def stored_name(self) -> str:
        """The name below which the secret is stored."""
        try:
            return secrets.login_of(logins.split(self.registry)[0]) if self.registry else secrets.check_name(self.name)
        except ValueError as error:
            raise BadRequest(str(error)) from None


class SetArguments(SecretArguments, frozen=True):
    """``value`` of a secret, or the user name and password of a registry."""

    value: bytes = b""
    username: str = ""
    password: str = ""
    #: Change the password of the backups without trying it.
    force: bool = False
    #: Answer False if the value replaces a deleted one from which it may differ.  It is stored in either case.
    confirms: bool = False


class DeleteArguments(SecretArguments, frozen=True):
    """``force`` allows deleting the password of existing backups."""

    force: bool = False


class Users(Struct, frozen=True):
    """The first units that need a secret, and the number of all.  A template stands for its instances."""

    units: list[str]
    count: int


class RecoverArguments(Arguments, frozen=True):
    """``keys``: a recovery key."""

    keys: str


class SecretRow(Struct):
    """A secret, or a login if ``kind`` is ``registry``."""

    name: str
    kind: str = "secret"
    username: str = ""


SET = Verb("secret.set", SetArguments).answering(bool)
DELETE = Verb("secret.delete", DeleteArguments).answering(bool)
USERS = Verb("secret.users", SecretArguments).answering(Users)
LIST = Verb("secret.list", Arguments).answering(list[SecretRow])
ROTATE = Verb("secret.rotate", Arguments)
RECOVERY_KEY = Verb("secret.recovery-key", Arguments)
RECOVER = Verb("secret.recover", RecoverArguments)
