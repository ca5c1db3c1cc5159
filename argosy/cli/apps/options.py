"""The options of ``app convert``, ``app plan`` and ``app deploy``.  Each field has the name of its click parameter."""

from __future__ import annotations

from pathlib import Path

from msgspec import Struct

lazy from argosy_core.rules.apps import local_mounts
lazy from argosy_core.rules.apps.choices import Changes, Choice, ChoiceKey, Kind
lazy from argosy_core.rules.apps.exposure import closed_ports, stored_routes

from ..session import USAGE, die
lazy from ..output import show
lazy from .deploying.data import AdoptOptions


class ProjectOptions(Struct, frozen=True, kw_only=True):
    """The options that select and adjust a project."""

    path: Path
    name: str = ""
    profiles: tuple[str, ...] = ()
    files: tuple[Path, ...] = ()
    env_files: tuple[Path, ...] = ()
    adopt_routes: bool | None = None
    # The effect of the remaining options is stored with the application.
    routes: tuple[str, ...] = ()
    removed_routes: tuple[str, ...] = ()
    omitted: tuple[str, ...] = ()
    included: tuple[str, ...] = ()
    healed: tuple[str, ...] = ()
    unhealed: tuple[str, ...] = ()
    kept_mounts: tuple[str, ...] = ()
    released_mounts: tuple[str, ...] = ()
    closed_ports: tuple[str, ...] = ()
    opened_ports: tuple[str, ...] = ()
    ended_profiles: tuple[str, ...] = ()

    def changes(self) -> Changes:
        """Return the changes to the stored choices, or exit with an error if two options contradict each other."""
        added: list[Choice] = []
        removed: list[ChoiceKey] = []
        for option in self.routes:
            try:
                added.append(stored_routes.choice_of(option))
            except ValueError as error:
                die(f"--route {show.cell(option[:200])}: {error}", USAGE)
        removed += map(stored_routes.key_of, self.removed_routes)
        added += (Choice(Kind.OMISSION, service) for service in self.omitted)
        removed += ((Kind.OMISSION.value, service) for service in self.included)
        added += (Choice(Kind.HEALING, service) for service in self.healed)
        removed += ((Kind.HEALING.value, service) for service in self.unhealed)
        added += map(local_mounts.keep_live, self.kept_mounts)
        removed += (local_mounts.keep_live(mount).key for mount in self.released_mounts)
        added += (_closed_port("--close-port", option) for option in self.closed_ports)
        removed += (_closed_port("--no-close-port", option).key for option in self.opened_ports)
        keys = [*(choice.key for choice in set(added)), *set(removed)]
        for kind, subject in {key for key in keys if keys.count(key) > 1}:
            die(f"two options concern the {kind} {subject}; give only one", USAGE)
        return Changes(tuple(added), tuple(removed), self.ended_profiles)


def _closed_port(flag: str, option: str) -> Choice:
    try:
        return closed_ports.parse(option).choice
    except ValueError as error:
        die(f"{flag} {show.cell(option[:200])}: {error}", USAGE)


class ConvertOptions(ProjectOptions, frozen=True, kw_only=True):
    """The options of ``app convert``."""

    out: Path


class ReleaseOptions(ProjectOptions, frozen=True, kw_only=True):
    """The options that ``app plan`` and ``app deploy`` share."""

    clone: str | None = None
    adopt_from: tuple[str, ...] = ()
    adopt_project: str = ""
    no_adopt: bool = False
    adopt_path: tuple[str, ...] = ()
    adopt_again: bool = False
    pull: bool = False
    as_json: bool = False
    allow_shared_data: bool = False
    cluster: str | None = None
    accepted: tuple[str, ...] = ()

    def adoption(self) -> AdoptOptions:
        """Return the options about existing data, or exit with an error if they contradict each other."""
        if self.adopt_project and self.no_adopt:
            die("--adopt-project and --no-adopt exclude each other", USAGE)
        return AdoptOptions(
            machines=self.adopt_from,
            project=self.adopt_project,
            is_declined=self.no_adopt,
            paths=self.adopt_path,
            copies_again=self.adopt_again,
            shares_data=self.allow_shared_data,
        )


class PlanOptions(ReleaseOptions, frozen=True, kw_only=True):
    """The options of ``app plan``."""

    push: bool = False


class DeployOptions(ReleaseOptions, frozen=True, kw_only=True):
    """The options of ``app deploy``."""

    no_snapshot: bool = False
    backup: bool = False
    no_backup: bool = False
    rehearse: bool = False
    maintenance: bool = False
    #: Each test is a service and a command.
    tests: tuple[tuple[str, str], ...] = ()
    allow_incompatible_data: bool = False
    ignore_obstacles: bool = False
    verbose: bool = False
    no_block: bool = False
    preview: str | None = None
