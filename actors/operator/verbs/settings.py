"""Verbs about the cluster's settings as a whole.  Neither changes anything: a plan consists of other verbs."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct

from argosy_core.rules.settings.model import Settings

from ..arguments import Arguments
from ..command import Command
from ..verb import Verb


class PlanArguments(Arguments, frozen=True):
    """The settings that the cluster should have."""

    settings: Settings


class Risk(StrEnum):
    """Why a step needs explicit consent."""

    RETENTION = "retention"
    CONVERSION = "conversion"
    TAKEOVER = "takeover"


class SettingsStep(Struct, frozen=True):
    """One command.  ``subject`` is a place in the file; ``warning`` is what people should know beforehand."""

    subject: str
    changes: list[str]
    command: Command
    risk: Risk | None = None
    warning: str = ""


class PendingSetting(Struct, frozen=True):
    """A setting that cannot be applied yet, and the command that has to come first, if there is one."""

    subject: str
    reason: str
    remedy: str = ""


class SettingsPlan(Struct, frozen=True):
    """The steps in their order.  None of them may be taken if there are ``problems``."""

    steps: list[SettingsStep]
    pending: list[PendingSetting]
    problems: list[str]


EXPORT = Verb("cluster.settings", Arguments).answering(Settings)
PLAN = Verb("cluster.plan-settings", PlanArguments).answering(SettingsPlan)
