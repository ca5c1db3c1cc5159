"""The settings of an application that a restore does not bring back by itself, and the commands that do.  Pure.

They are also in a tag of the backup's manifest, so that a restore can name them before it has read any data.
"""

from __future__ import annotations

import base64
import json
import shlex

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from kernel.ports.backups import Snapshot

from ..apps.rehearsals.records import Probe, Schedule
from .jobs import PAUSE_S
from .policy import KEEP_ALL, KEEP_DAILY, POLICY_TAG, Policy

_TAG = "argosy-settings="
#: A tag is one argument of restic, and Linux allows those 128 KiB.
_TAG_CHARS_MAX = 64 * 1024
_SHELL = ("/bin/sh", "-c")


class SavedSchedule(Struct, frozen=True, omit_defaults=True):
    """The options of scheduled verifications or updates."""

    every: str
    tests: tuple[Probe, ...] = ()
    min_age: float = 0.0
    compares: bool = False
    maintenance: bool = False

    @classmethod
    def of(cls, schedule: Schedule | None) -> SavedSchedule | None:
        """Return the part of a schedule that an administrator has chosen."""
        if schedule is None:
            return None
        return cls(schedule.every, schedule.tests, schedule.min_age, schedule.compares, schedule.maintenance)


class SavedSettings(Struct, frozen=True, omit_defaults=True):
    """How an application was operated when it was backed up."""

    replicated: tuple[str, ...] = ()
    shared: tuple[str, ...] = ()  # the replicated volumes that several machines can mount
    every: str = ""  # the calendar of its backups; empty if they were not scheduled
    max_pause: float = PAUSE_S
    verification: SavedSchedule | None = None
    updates: SavedSchedule | None = None
    is_in_maintenance: bool = False

    def tags(self) -> list[str]:
        """Return the tags for the manifest's snapshot.  restic would split JSON at its commas."""
        tag = _TAG + base64.urlsafe_b64encode(msgspec.json.encode(self)).decode()
        return [tag] if len(tag) <= _TAG_CHARS_MAX else []

    @classmethod
    def of_snapshot(cls, manifest: Snapshot) -> SavedSettings:
        """Read the settings of a backup.  Versions before 0.6.0 saved none, so their backups have the defaults."""
        text = next((tag.removeprefix(_TAG) for tag in manifest.tags if tag.startswith(_TAG)), "")
        try:
            return msgspec.json.decode(base64.urlsafe_b64decode(text), type=cls)
        except ValueError, msgspec.DecodeError:
            return cls()


def backup_command(application: str, repository: str, manifest: Snapshot) -> str:
    """Return the command that schedules backups like the one with this manifest."""
    settings = SavedSettings.of_snapshot(manifest)
    words = ["backup", application, repository, "--every", settings.every or "daily"]
    if any(tag.startswith(POLICY_TAG) for tag in manifest.tags):
        words += _policy_options(Policy.of_snapshot(manifest))
    if settings.max_pause != PAUSE_S:
        words += ["--max-pause", f"{settings.max_pause:g}"]
    return _command(words)


def verification_command(application: str, schedule: SavedSchedule) -> str:
    """Return the command that schedules the verification of backups again."""
    return _command(["backup", application, "--verify", schedule.every, *_test_options(schedule)])


def update_command(application: str, schedule: SavedSchedule) -> str:
    """Return the command that schedules automatic updates again."""
    words = ["update", application, "--every", schedule.every]
    if schedule.min_age:
        words += ["--min-age", _span(schedule.min_age)]
    if schedule.compares:
        words.append("--compare")
    if schedule.maintenance:
        words.append("--maintenance")
    return _command([*words, *_test_options(schedule)])


def _policy_options(policy: Policy) -> list[str]:
    default = Policy()
    if (policy.keep, policy.daily, policy.weekly, policy.monthly) == (default.keep, KEEP_DAILY, 0, 0):
        policy = replace(policy, daily=0)  # A command without any --keep option sets these rules.
    words: list[str] = []
    if policy.keep != default.keep:
        words += ["--keep", "all" if policy.keep == KEEP_ALL else str(policy.keep)]
    for period, count in (("daily", policy.daily), ("weekly", policy.weekly), ("monthly", policy.monthly)):
        if count and policy.keep != KEEP_ALL:
            words += [f"--keep-{period}", str(count)]
    if policy.check_days != default.check_days:
        words += ["--check-days", str(policy.check_days)]
    if policy.dump_s != default.dump_s:
        words += ["--dump-timeout", _span(policy.dump_s)]
    return words


def _test_options(schedule: SavedSchedule) -> list[str]:
    words: list[str] = []
    for test in schedule.tests:
        is_plain = test.argv[:-1] == _SHELL and test.argv[-1].isprintable()
        words += ["--test", test.service, test.argv[-1] if is_plain else json.dumps(test.argv)]
    return words


def _span(seconds: float) -> str:
    return f"{seconds:.0f}s" if seconds % 3600 else f"{seconds / 3600:.0f}h"


def _command(words: list[str]) -> str:
    """Anyone with the repository's password can write these words, so they must not control a terminal."""
    command = shlex.join(["argosy", "app", *words])
    return "".join(character if character.isprintable() else "?" for character in command)
