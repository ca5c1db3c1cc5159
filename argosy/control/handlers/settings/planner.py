"""What the plans of all sections share: the comparison of settings, the checks of secrets, and the result.

Credentials come only from secrets that an administrator has set, and never from a reserved name, so that a changed
endpoint cannot receive the stored token.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Iterable
from datetime import UTC

from msgspec import Struct
from msgspec.structs import asdict, replace

from actors.operator.command import Command
from actors.operator.verbs.apps.rehearsal import NEVER
from actors.operator.verbs.settings import PendingSetting, Risk, SettingsPlan, SettingsStep
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.settings.model import exported_name
from argosy_core.rules.settings.spelling import Shape, fields_of, masked, shape_of, spelled
from argosy_core.rules.unitfile.timers import calendar
from kernel.errors import ArgosyError, BadRequest, Failed, Missing

from ...call import Call
from ...state.supplied_secrets import read_credential, read_supplied

#: The settings that name a secret from which a credential is copied.  They are compared by the secret's value.
_SUPPLIED = ("token_secret", "credentials_secret", "key_secret")
#: The most characters of a page or a certificate that a plan shows.  It shows commands in full.
_SHOWN_CHARS_MAX = 60


class Planner:
    """Collects a plan."""

    def __init__(self, call: Call) -> None:
        self.call = call
        self.plan = SettingsPlan([], [], [])
        self._subject = ""

    async def section[Result](self, subject: str, planning: Awaitable[Result]) -> Result | None:
        """Plan one part of the file.  A refusal becomes a problem, so that the user learns of all at once."""
        self._subject = subject
        try:
            return await planning
        except (ValueError, BadRequest, Failed, Missing) as error:
            self.plan.problems.append(f"{subject}: {error}")
            return None

    def step(self, changes: Iterable[str], command: Command, risk: Risk | None = None, warning: str = "") -> None:
        """Add a step to the present section."""
        self.plan.steps.append(SettingsStep(self._subject, list(changes), command, risk, warning))

    def postpone(self, reason: str, remedy: str = "") -> None:
        """Report the present section as pending."""
        self.plan.pending.append(PendingSetting(self._subject, reason, remedy))

    async def require_secrets(self, *names: str | None) -> None:
        """Raise :class:`Missing` unless these secrets exist."""
        wanted = [name for name in names if name]
        missing = await self.call.read(lambda store: [key for key in wanted if key_of(SECRETS, key) not in store.live])
        if missing:
            commands = " and ".join(f"'argosy secret set {name}'" for name in missing)
            raise Missing(f"a secret is missing; run {commands}")

    async def new_credential(self, stored: str, name: str | None, can_keep: bool) -> str:
        """Return the value of the secret ``name`` if the credential ``stored`` has to get it, or else nothing.

        ``can_keep``: the stored credential is in use, and suits the new settings.  The name that an export has given
        to it then stands for it, unless somebody has set a secret of that name.
        """
        if name is None:
            if not can_keep:
                raise BadRequest("the name of the secret with the credentials is missing")
            return ""
        if can_keep and name == exported_name(stored) and await read_credential(self.call, name) is None:
            return ""
        value = await read_supplied(self.call, name)
        return "" if can_keep and await self.has_value(stored, value) else value

    async def has_value(self, stored: str, value: str) -> bool:
        """Return whether a stored credential can be decrypted and has this value."""
        try:
            return await read_credential(self.call, stored) == value
        except ArgosyError as error:
            if error.code not in ("missing_key", "damaged_secret"):
                raise
            return False


def check_calendar(text: str | None, now: float) -> None:
    """Raise :class:`BadRequest` if this value of ``every`` is invalid."""
    if text is None or text == NEVER:
        return
    try:
        is_due = calendar.parse(text).next_after(now, UTC) is not None
    except ValueError as error:
        raise BadRequest(f"every: {error}; expected daily, weekly, another value of OnCalendar=, or {NEVER}") from None
    if not is_due:
        raise BadRequest(f"every: the calendar {text!r} has no time in the future")


def mentioned(section: Struct) -> dict[str, object]:
    """Return the settings that a section mentions, by the names of their fields."""
    return {name: value for name, value in asdict(section).items() if value is not None}


def merged[S: Struct](current: S, wanted: S) -> S:
    """Return the current settings with those that ``wanted`` mentions."""
    return replace(current, **mentioned(wanted))


def differences[S: Struct](current: S | None, wanted: S, *names: str) -> dict[str, str]:
    """Describe each mentioned value that differs, by its field.  Only ``names`` are compared, if any are given."""
    found = {}
    for field in fields_of(type(wanted)):
        old = getattr(current, field.name, None)
        new = getattr(wanted, field.name)
        if field.name in _SUPPLIED or (names and field.name not in names):
            continue
        if new is None or new == old or (old is None and new in ("", ())):
            continue
        if field.name == "repository":
            old = old and masked(old)
            new = masked(new)
        shape = shape_of(field.type)
        before = "" if old in (None, "", ()) else f"{_shown(old, shape)} -> "
        found[field.name] = f"{field.encode_name}: {before}{_shown(new, shape)}"
    return found


def _shown(value: object, shape: Shape) -> str:
    written = spelled(value, shape)
    if not isinstance(written, str) or not written:
        return json.dumps(written, ensure_ascii=False)
    is_document = written.lstrip().startswith(("<", "-----BEGIN")) and len(written) > _SHOWN_CHARS_MAX
    return f"({len(written)} characters)" if is_document else written
