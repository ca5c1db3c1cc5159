"""Gives the new volumes and the writable files of a Compose project their owners, once its images are known.

``argosy_core/rules/apps/data/owners.py`` has the rules.  This module sees to it that they change no volume that exists,
and no unit that would otherwise keep running.
"""

from __future__ import annotations

import re
import shlex
import stat
from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property
from typing import NamedTuple

from msgspec.structs import replace

from actors.images.pins import Named, named_images
from actors.operator.arguments import DropIn, UnitFile
from actors.operator.verbs import volume as volume_verbs
from argosy_core.rules.apps.confinement import sample_of
from argosy_core.rules.apps.data import owners, storage
from argosy_core.rules.apps.data.owners import SHIPPED, Handover, User
from argosy_core.rules.apps.deployed import Deployed, is_confined
from argosy_core.rules.apps.project import Note, Project, WritablePath
from argosy_core.rules.container.accounts import is_root
from argosy_core.rules.images.port import Account
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.container.private_keys import Access, keeps_capability
from argosy_core.rules.unitfile.container.section import named_volumes, volumes_by_target
from argosy_core.rules.unitfile.directives import files as file_keys
from argosy_core.rules.unitfile.directives.files import WRITABLE, ShippedFile
from argosy_core.rules.unitfile.spec import UnitSpec

from ...images.docker import Present
from ...images.volumes import find_account
from ...session import ClientSession
from ..deployed import read_deployed

_DROP_IN = "~owners"
_FOLDER_MODE = 0o755
_ROOT = Account(0, 0)


class Owned(NamedTuple):
    """The unit files with their owners, the handover of each volume that will be imported, and notes for the plan."""

    files: list[UnitFile]
    handovers: dict[str, Handover]
    notes: list[Note]


def set_owners(
    session: ClientSession, project: Project, files: list[UnitFile], sources: Mapping[str, Present]
) -> Owned:
    """Choose the owners of a project's writable paths.  ``sources``: see ``fix_images``."""
    chooser = _Chooser(session, project, files, sources)
    for path in project.writable_paths:
        if path.kind == "file":
            chooser.choose_for_file(path)
        else:
            chooser.choose_for_folder(path)
    return Owned(list(chooser.files.values()), chooser.handovers, chooser.notes)


class _Chooser:
    """Collects the choices for one release."""

    def __init__(
        self, session: ClientSession, project: Project, files: list[UnitFile], sources: Mapping[str, Present]
    ) -> None:
        self._session = session
        self._application = project.name
        self._sources = sources
        self._deployed = read_deployed(session, project.name) or Deployed({})
        self._accounts: dict[tuple[str, str], Account | None] = {}
        self._named: dict[str, Named] = {}
        self._file_names: dict[str, str] = {}
        self.files = {file.name: file for file in files}
        self.handovers: dict[str, Handover] = {}
        self.notes: list[Note] = []
        wanted = {mount.unit for path in project.writable_paths for mount in path.mounts}
        for file in files:
            if (named := named_images(file).get("")) and named.unit in wanted:
                self._named[named.unit] = named
                self._file_names[named.unit] = file.name

    def choose_for_folder(self, path: WritablePath) -> None:
        """Choose the owner of a folder's volume, if that is new."""
        if any(mount.unit not in self._named for mount in path.mounts):
            return  # The host reports what is wrong with the unit.
        container = self._named[path.mounts[0].unit].container
        volume = volumes_by_target(container)[path.mounts[0].target]
        if volume in self._existing:
            self._keep_volume(path, volume)
            return
        users = self._users(path)
        if path.kind == "folder":
            access = path.access
            if (heir := owners.only_writer(users)) and not self._may_need_owner(path, heir):
                self.handovers[volume] = Handover(path.checkout_uid, heir, users)
                access = self.handovers[volume].applied(access)
            self._explain(path, users, path.access, access)
            return
        declared = container.volume_files[volume]
        access = default = Access(max(declared.uid, 0), max(declared.gid, 0), _FOLDER_MODE)
        heir = owners.heir_of(path.access, path.checkout_uid, users) if path.kind == "empty" else None
        if heir is not None and not heir.can_write(default):
            access = Access(heir.uid, heir.groups[0], _FOLDER_MODE)
            self._add_drop_in(path, f"[Volume {path.source}]\nUser={access.uid}\nGroup={access.gid}\n")
        self._explain(path, users, default._replace(uid=0), access)  # The translation may have chosen the owner.

    def _may_need_owner(self, path: WritablePath, heir: User) -> bool:
        """Whether a writer that starts as root may change to the checkout's owner, because its image has that user."""
        if path.checkout_uid in (0, heir.uid):
            return False
        writers = (mount.unit for mount in path.mounts if mount.writes and mount.later_ids is None)
        roots = (unit for unit in writers if not self._named[unit].container.user and self._account(unit) == _ROOT)
        accounts = (self._look_up(unit, str(path.checkout_uid)) for unit in roots)
        return any(account is not None and account.gid for account in accounts)  # An unknown id has the group 0.

    def _keep_volume(self, path: WritablePath, volume: str) -> None:
        """Keep the lines that have given an existing volume its owner, and warn of writers that are new to it."""
        writers = [mount.unit for mount in path.mounts if mount.writes]
        earlier = [unit for unit in writers if self._has_written(unit, volume)]
        if not all(self._has_other_user(mount.unit) for mount in path.mounts):
            self._keep_owner_lines(path)
        if earlier == writers:
            return
        users = self._users(path)
        by_unit = {mount.unit: user for mount, user in zip(path.mounts, users, strict=True)}
        known = {by_unit[unit].uid for unit in earlier}
        for user in owners.writers_of(users):
            if user.uid and user.uid not in known:
                problem = f"the user {user.uid} may be unable to write to {path.shown}, whose volume keeps its owner"
                self._warn(user.service, f"{problem}; to change that, run {self._chown(path, user)}")

    def _keep_owner_lines(self, path: WritablePath) -> None:
        """Repeat the owner that the live release gives a volume. Another would only restart all that mount it."""
        section = rf"^\[Volume {re.escape(path.source)}\]\n"
        if chosen := self._find_live(re.compile(rf"{section}User=\d+\nGroup=\d+\n", re.MULTILINE)):
            self._add_drop_in(path, chosen[0])
        pattern = re.compile(rf"({section}VolumeName=[^.\n]+\n)((?:(?:User|Group)=\d+\n)*)", re.MULTILINE)
        translated = self._find_live(pattern)
        if translated is None:
            return
        for name in {self._file_names[mount.unit] for mount in path.mounts}:
            file = self.files[name]
            dropins = [replace(one, content=pattern.sub(rf"\g<1>{translated[2]}", one.content)) for one in file.dropins]
            self.files[name] = replace(file, dropins=dropins)

    def _find_live(self, pattern: re.Pattern[str]) -> re.Match[str] | None:
        return next(filter(None, map(pattern.search, self._deployed.texts.values())), None)

    def choose_for_file(self, path: WritablePath) -> None:
        """Choose the owner of a file, if all units that share its copy start anew anyway."""
        if any(mount.unit not in self._named for mount in path.mounts):
            return  # The host reports what is wrong with the unit.
        units = [mount.unit for mount in path.mounts]
        live = [file for unit in units if unit in self._live for file in _copies(self._live[unit], path.source)]
        access = SHIPPED
        if live and not live[0].is_private:
            access = Access(live[0].uid, live[0].gid, live[0].mode or SHIPPED.mode)
        users = self._users(path)
        wanted = owners.access_of_file(path.access, path.checkout_uid, users)
        is_known = all(self._account(unit) is not None for unit in units)
        if is_known and all(self._may_change(unit, path.source) for unit in units):
            access = wanted
        if access != SHIPPED:
            for name in {self._file_names[unit] for unit in units}:
                file = self.files[name]
                self.files[name] = replace(file, content=_with_access(file.content, path.source, access))
        remedy = ""
        if is_known and access != wanted:
            remedy = "it gets its owner with your next edit of it, which restarts the service"
            if any(map(self._is_fixed, units)):
                remedy += ", if an administrator deploys that"
        if path.access.mode & stat.S_IWUSR:
            self._explain(path, users, SHIPPED, access, remedy)

    @cached_property
    def _live(self) -> dict[str, UnitSpec]:
        """The containers of the live release."""
        specs = {}
        for unit, text in self._deployed.texts.items():
            with suppress(ValueError):  # It cannot run.
                if unit.endswith(".service"):
                    specs[unit] = parser.load_shared(sample_of(unit), text)
        return specs

    @cached_property
    def _existing(self) -> set[str]:
        """The volumes that a machine has, or that the live release may create at any time."""
        rows = self._session.fetch(volume_verbs.LIST.query())
        mounted = (volume for spec in self._live.values() if spec.container for volume in named_volumes(spec.container))
        return {*mounted, *(row.volume for row in rows if row.is_volume)}

    def _has_other_user(self, unit: str) -> bool:
        """Whether the live release has a unit with another ``User=``."""
        old = self._live[unit].container if unit in self._live else None
        return old is not None and old.user != self._named[unit].container.user

    def _has_written(self, unit: str, volume: str) -> bool:
        """Whether a unit writes to the volume in the live release too, with the same ``User=``."""
        old = self._live.get(unit)
        if old is None or self._has_other_user(unit):
            return False
        return any(use.source == volume and use.writes for use in storage.mounts(old))

    def _is_fixed(self, unit: str) -> bool:
        """Whether the caller may change only what a unit runs."""
        texts = self._deployed.texts
        return self._deployed.is_restricted and unit in texts and not is_confined(self._application, unit, texts)

    def _may_change(self, unit: str, source: str) -> bool:
        """Whether the release restarts a unit anyway, and the caller may change its lines."""
        old = self._live.get(unit)
        new = self._named[unit]
        if old is None or old.container is None:
            return True
        is_unchanged = (
            bool(_copies(old, source))
            and old.file_versions == new.spec.file_versions
            and old.container.image == new.container.image
            and old.container.user == new.container.user
        )
        return not is_unchanged and not self._is_fixed(unit)

    def _account(self, unit: str) -> Account | None:
        """The ids with which a unit's container starts; None if its image does not tell."""
        user = self._named[unit].container.user
        if user and is_root(user):
            return _ROOT
        numbers = re.fullmatch(r"([0-9]{1,9})(?::([0-9]{1,9}))?", user)
        stated = Account(int(numbers[1]), int(numbers[2] or 0)) if numbers else None
        if numbers and numbers[2]:
            return stated
        return self._look_up(unit, user) or stated

    def _look_up(self, unit: str, user: str) -> Account | None:
        named = self._named[unit]
        if (named.image, user) not in self._accounts:
            self._accounts[named.image, user] = find_account(
                self._session, self._application, named, user, self._sources
            )
        return self._accounts[named.image, user]

    def _users(self, path: WritablePath) -> list[User]:
        """The user of each mount.  One that is not known counts as root."""
        users = []
        for mount in path.mounts:
            container = self._named[mount.unit].container
            account = self._account(mount.unit)
            if account is None and mount.writes:
                problem = f"its user was not found in its image, so it may be unable to write to {path.shown}"
                self._warn(mount.service, f"{problem}; state it in numbers, like user: '1000:1000'")
            account = account or _ROOT
            if not account.uid and mount.later_ids is not None:
                account = Account(*mount.later_ids)
            added = [int(group) for group in container.group_add if group.isdecimal()]
            overrides = not account.uid and (
                container.is_privileged
                or keeps_capability("DAC_OVERRIDE", container.add_capabilities, container.drop_capabilities)
            )
            groups = (account.gid, *account.groups, *added)
            users.append(User(mount.service, account.uid, groups, mount.writes, overrides))
        return users

    def _add_drop_in(self, path: WritablePath, text: str) -> None:
        """Give a volume an owner in all its units, since any of them may be the first to start."""
        for name in {self._file_names[mount.unit] for mount in path.mounts}:
            file = self.files[name]
            self.files[name] = replace(file, dropins=[*file.dropins, DropIn(f"{_DROP_IN}-{path.source}", text)])

    def _explain(
        self, path: WritablePath, users: list[User], default: Access, access: Access, remedy: str = ""
    ) -> None:
        """Name an owner that was chosen, and each writer that is left out."""
        if access.uid != default.uid:
            self.notes.append(Note("", f"{path.shown} belongs to the user {access.uid} in the containers"))
        for user in owners.writers_of(users):
            if not user.can_write(access):
                problem = f"the user {user.uid} may be unable to write to {path.shown}"
                self._warn(user.service, f"{problem}; {remedy or self._remedy(path, users, user)}")

    def _remedy(self, path: WritablePath, users: list[User], user: User) -> str:
        others = sorted({other.service for other in owners.writers_of(users) if other.uid != user.uid})
        if path.kind == "missing":
            remedy = "create the folder, or let the image have one that belongs to that user"
        elif others:
            remedy = f"give it the same 'user' as {', '.join(others)}, or let all of them write with chmod"
            if path.kind == "empty":
                remedy += " and add a file such as .gitkeep"
        else:
            remedy = f"chown it to {user.uid}"
        remedy += ". If the service only reads it, mount it with :ro"
        if path.kind == "file":
            return remedy
        return f"{remedy}. Once the volume exists, run {self._chown(path, user)}"

    def _chown(self, path: WritablePath, user: User) -> str:
        """The command that gives a volume to a user."""
        target = shlex.quote(next(mount.target for mount in path.mounts if mount.service == user.service))
        return f"'argosy app exec --user 0 {self._application} {user.service} -- chown -R {user.uid} {target}'"

    def _warn(self, service: str, text: str) -> None:
        if (note := Note(service, text, is_warning=True)) not in self.notes:
            self.notes.append(note)


def _copies(spec: UnitSpec, source: str) -> list[ShippedFile]:
    return [file for file in spec.files if file.source == source and file.mount == WRITABLE]


def _with_access(text: str, source: str, access: Access) -> str:
    """A translated file in which the writable copies of a source have this access."""
    options = f",uid={access.uid},gid={access.gid}"
    if access.mode != SHIPPED.mode:
        options += f",mode={access.mode:04o}"

    def completed(line: re.Match[str]) -> str:
        return line[0] + options if file_keys.source_of(line[1]) == source else line[0]

    return re.sub(rf"^File=(.*,mount={WRITABLE})$", completed, text, flags=re.MULTILINE)
