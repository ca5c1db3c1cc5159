"""Decides what a release does with data that the machines have already.  Pure.

External volumes and absolute paths are used where they are.  The volumes of a Compose project are copied on their
machine, so that Compose can be started again.  Only storage that the live release lacks is looked for.

Units that share storage form a group, which gets all of its data from one machine, its *home*. The cases are:

=====================================================  ================================================================
Among the machines that may run the group              Home
=====================================================  ================================================================
One has all of the data, or several have the same.     That machine, or one of them.
The data differs, or is spread over several.           None. The release is refused: the newest or largest data is not
                                                       always the right one.
None has any, but some is expected.                    The first of them that ``--adopt-from`` names. Without one, the
                                                       scheduler chooses.
None has any, and none is expected.                    The scheduler chooses.
=====================================================  ================================================================

:class:`_Fate` lists what then happens to the data that was found, on the home and elsewhere.

See docs/decisions/volumes.md#composes-volumes-are-copied.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from kernel.ports.findings import Finding, Findings, Question, User

from ...container.host_names import remedy
from ...records import VolumePhase
from ...scheduling.placement import Placements, lasting_refusal
from ...unitfile import names as unit_names
from ...unitfile.spec import UnitSpec
from ...volumes import host_paths, missing_paths
from ...volumes.machine_paths import is_of_every_machine, looks_like_file
from ...wording import first_of
from ..data_search import Copy, Search
from ..project import scoped
from ..records import RetiredContainer
from . import earlier_copies, host_names, old_containers
from .precautions import Precautions
from .replication import Replication
from .storage import Use, groups, mounts, uses

#: The most machines that one message names.
_NAMED_MAX = 5


@dataclass(frozen=True, slots=True)
class Survey:
    """The answers of the machines by their ids, and the names of those that gave none."""

    answers: Mapping[str, Findings]
    silent: Sequence[str] = ()
    #: a stopped engine cannot be told from none
    without_engine: Sequence[str] = ()


@dataclass(slots=True)
class Adoption:
    """What is to be done before and with a release."""

    #: by volume that no machine has yet: the id of the one that gets it
    homes: dict[str, str] = field(default_factory=dict)
    copies: list[Copy] = field(default_factory=list)
    #: the data from outside the application that it gets
    adopted: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    refusals: list[str] = field(default_factory=list)
    replication: Replication = field(default_factory=Replication)
    precautions: Precautions = field(default_factory=Precautions)
    #: the stopped containers of Compose whose restart policy it switches off
    retired: list[RetiredContainer] = field(default_factory=list)
    #: whether units have had one of its volumes before
    was_used: bool = False
    #: the notes that hold for the live release
    live_notes: list[str] = field(default_factory=list)
    #: the host names that new instances inherit
    host_names: dict[str, str] = field(default_factory=dict)


class _Candidate(NamedTuple):
    """Data that a mount could have."""

    use: Use
    source: str
    machine: str  # its id
    finding: Finding
    project: str = ""  # of Compose, if the data would be copied

    @property
    def is_directory(self) -> bool:
        """Whether it is the host path that the volume replaces."""
        return host_paths.is_copy_of_path(self.use.source, self.source)

    @property
    def rivals(self) -> list[User]:
        """The other containers that must not use it any more.  A path that stays in place may have many readers."""
        if self.source.startswith("/") and not self.is_directory:
            return [user for user in self.finding.users if user.writes and not self.use.only_reads_path]
        return list(self.finding.users)

    @property
    def what(self) -> str:
        if self.source.startswith("/"):
            return self.source
        return f"Compose's volume {self.source}" if self.project else f"the volume {self.source}"

    def includes(self, source: str) -> bool:
        """Return whether a container's mount has this data, or a part of a directory that is copied."""
        return source == self.source or (self.is_directory and source.startswith(f"{self.source}/"))


class _Fate(Enum):
    """This says what happens to a candidate once its group has a home, or has none. The first case that fits applies.

    Data that stays behind stops the release, unless something shows that the service is meant to start without it.
    """

    #: It is on the home, so it is used in place or copied.
    TAKEN = auto()

    # In these cases the service misses nothing, so the operator is not told.
    EMPTY = auto()
    #: The home has the very same data, as when two machines share an engine or a file system.
    ALSO_AT_HOME = auto()
    #: Its machine could have been the home. Different data passes :meth:`Adopter._choose` only at a path that every
    #: machine has and that is only read, such as that of certificates.
    ONE_PER_MACHINE = auto()

    # In these cases its machine cannot be the home. It stays behind with a warning.
    #: The home has data of its own for this mount, so the service does not start empty.
    HOME_HAS_DATA = auto()
    #: The operator has said with ``--adopt-from`` whose data counts.
    NOT_CHOSEN = auto()
    #: The cluster has this volume already, and the service gets that.
    VOLUME_EXISTS = auto()
    #: A unit is pinned to a machine, and a path means the one on that machine. A pin says nothing about a volume.
    PATH_OF_PINNED_UNIT = auto()

    #: The service would start empty although its data exists, and nobody has asked for that. The release is refused.
    STRANDED = auto()


def new_uses(specs: Sequence[UnitSpec], live: Sequence[UnitSpec]) -> list[Use]:
    """The mounts of storage that the live release lacks."""
    known = {use.source for spec in live for use in uses(spec)}
    return [use for spec in specs for use in uses(spec) if use.source not in known]


def untied_uses(specs: Sequence[UnitSpec], live: Sequence[UnitSpec]) -> list[Use]:
    """The new mounts of data that tie no unit to a machine, such as those of global units and of drivers' volumes."""
    known = {use.source for spec in live for use in mounts(spec)} | {use.source for spec in specs for use in uses(spec)}
    return [
        use
        for spec in specs
        for use in mounts(spec)
        if use.source not in known
        if not use.is_path or (use.writes and not spec.volumes and not is_of_every_machine(use.source))
    ]


def question(search: Search, wanted: Sequence[Use], untied: Sequence[Use] = ()) -> Question:
    """What each machine is asked."""
    keys = sorted({search.keys[use.source] for use in wanted if use.source in search.keys})
    wanted = [*wanted, *untied]
    volumes = sorted({use.source for use in wanted if not use.is_path})
    volumes += [f"{project}_{key}" for project in search.projects for key in keys]
    paths = sorted({use.source for use in wanted if use.is_path})
    directories = sorted({host_paths.path_of(use.source) for use in wanted} - {""})
    return Question(tuple(volumes), tuple(paths), search.projects, tuple(directories))


class Adopter:
    """Makes the :class:`Adoption` of one release.  ``search.machines`` holds ids, and ``existing`` all applications."""

    def __init__(
        self, application: str, search: Search, survey: Survey, state: Placements, existing: Container[str] = ()
    ) -> None:
        self._application = application
        self._existing = existing
        self._search = search
        self._survey = survey
        self._state = state
        self._result = Adoption()
        self._mounted: set[str] = set()  # the volumes of the release
        self._taken: list[_Candidate] = []  # the data that it uses, in place or as a copy

    def decide(self, specs: Sequence[UnitSpec], wanted: Sequence[Use], live: Sequence[UnitSpec] = ()) -> Adoption:
        """Choose a machine for each group of units that shares storage."""
        volumes = self._state.volumes
        self._mounted = {volume for spec in specs for volume in spec.volumes}
        self._result.was_used = any(copy.units for name in self._mounted for copy in volumes.copies(name).values())
        # The client has the copies made between its plan and its deployment.
        sources = (
            data for data in self._by_name(wanted) if data.is_directory or data.use.source in data.finding.copies
        )
        self._taken += [data for data in sources if data.use.source in self._copies_of(data)]
        wanted = [use for use in wanted if volumes.kind(use.source) == "local" or volumes.copies(use.source)]
        by_unit: dict[str, list[Use]] = {}
        for use in wanted:
            by_unit.setdefault(use.unit, []).append(use)
        candidates: dict[str, list[_Candidate]] = {}
        found = [*self._by_name(wanted), *self._by_container(specs, wanted)]
        project = self._search.project
        if self._search.expects_project and wanted and not any(one.project == project for one in found):
            self._result.refusals.append(f"--adopt-project: no machine has data of {project} for the new volumes")
        for one in found:
            if self._may_adopt(one):
                candidates.setdefault(one.use.unit, []).append(one)
        for group in groups(specs):
            units = [spec.name.full for spec in group]
            if own := [use for unit in units for use in by_unit.get(unit, ())]:
                self._settle(group, own, _best([one for unit in units for one in candidates.get(unit, ())]))
        result = self._result
        unasked = self._survey.silent
        untied = untied_uses(specs, live)
        self._check_untied(untied)
        self._name_others(untied, is_first=not live)
        self._name_missing_paths()
        self._name_earlier_imports()
        self._retire_containers()
        self._inherit_host_names(specs, live)
        new = sorted({use.source for use in (*wanted, *untied) if not self._state.volumes.copies(use.source)})
        if new and self._survey.without_engine:
            result.warnings.append(
                f"no container engine answers on {_listed(self._survey.without_engine)}: if one is only stopped, its "
                f"data for {_listed(new)} is missed"
            )
        if new and unasked:
            result.warnings.append(
                f"{_listed(unasked)} could not be searched: data there for {_listed(new)} may be missed"
            )
        for lines in (result.adopted, result.notes, result.warnings, result.refusals):
            lines[:] = dict.fromkeys(lines)
        return result

    def _check_untied(self, untied: Sequence[Use]) -> None:
        answers = self._survey.answers
        for use in untied:
            found = {machine: one.found[use.source] for machine, one in answers.items() if use.source in one.found}
            for machine, finding in found.items():
                self._check_users(_Candidate(use, use.source, machine, finding))
            holders = sorted(self._name(machine) for machine, finding in found.items() if not finding.is_empty)
            if 0 < len(holders) < len(answers):
                self._result.warnings.append(
                    f"{use.source} has data on {_listed(holders)}, but {use.unit} is not tied to it, and may start "
                    "empty on other machines"
                )
            elif not found and use.source in self._search.required:
                self._miss(use, "")

    def _name_others(self, untied: Sequence[Use], is_first: bool) -> None:
        """Warn of Compose's volumes that are no candidates: of all at first, later of those that new mounts had."""
        keys = self._search.keys
        new = {f"{one}_{keys[use.source]}" for one in self._search.projects for use in untied if use.source in keys}
        self._result.warnings += [
            f"no unit gets the data in Compose's volume {volume} on {self._name(machine)}; to use it in place, mount "
            "it as an external volume"
            for machine, answer in self._survey.answers.items()
            for volume in sorted(answer.others)
            if is_first or volume in new
        ]

    def _name_missing_paths(self) -> None:
        self._result.warnings += [
            f"{path} held data on {self._name(machine)}, and is missing, so a service would wait for it there; "
            f"{missing_paths.remedy(path, self._name(machine))}"
            for machine, answer in self._survey.answers.items()
            for path in answer.missing
        ]

    def _name_earlier_imports(self) -> None:
        """Only warn: the folder of a project is often the seed of several applications."""
        search = self._search
        for volume, stamp in search.stamps.items():
            if self._state.volumes.exists(volume) or volume in search.placeholders:
                continue
            for earlier in earlier_copies.of_folder(stamp, self._state.volumes)[-1:]:
                self._result.warnings.append(
                    f"the folder for {volume} was imported into {earlier} earlier, and lacks what was written to that; "
                    f"{earlier_copies.advice(earlier, self._application, self._state, self._existing)}"
                )

    # -- the containers that it replaces ------------------------------------------------------------

    def _retire_containers(self) -> None:
        """Choose the stopped containers that must not return, and name the others that would use the data again."""
        result = self._result
        projects = {(data.machine, project) for data in self._taken for project in self._projects_of(data)}
        result.retired = [
            old_containers.retired(machine, container)
            for machine, answer in self._survey.answers.items()
            for container in answer.returning
            if (machine, container.project) in projects and container.service in self._search.services
            if not container.is_running
        ]
        result.warnings += old_containers.announcements(result.retired, self._name)
        retired = {(container.machine, container.name) for container in result.retired}
        for data in self._taken:
            for user in data.rivals:
                if not user.is_running and (data.machine, user.name) not in retired:
                    (result.warnings if data.project or data.is_directory else result.refusals).append(
                        f"the container {user.name} starts again whenever Docker restarts, and then uses "
                        f"{self._where(data)}; run '{old_containers.update_command('no', [user.name])}' there"
                    )

    def _inherit_host_names(self, specs: Sequence[UnitSpec], live: Sequence[UnitSpec]) -> None:
        """Give new instances the names of their old containers, and warn of data whose name nobody gets."""

        def is_taken(machine: str, source: str) -> bool:
            return any(data.machine == machine and data.includes(source) for data in self._taken)

        named = {spec.name.full: spec.name.prefix for spec in specs if host_names.keeps_name(spec)}
        new_services = set(named.values()).difference(spec.name.prefix for spec in live)
        self._result.host_names = host_names.of_compose(self._search, self._survey.answers, is_taken, new_services)
        given = {*self._result.host_names.values(), *(spec.container.hostname for spec in specs if spec.container)}
        for data in self._taken:
            if any(copy.units for copy in self._state.volumes.copies(data.use.source).values()):
                continue  # The volume has been in use, so it has a name that its source lacks.
            filed = data.finding.filed_under
            if filed and data.use.writes and data.use.unit in named and given.isdisjoint(filed):
                self._result.warnings.append(
                    f"{self._where(data)} has data under a host name that {data.use.unit} does not get; "
                    f"{remedy(filed[0])}"
                )

    def _projects_of(self, data: _Candidate) -> set[str]:
        """Return the Compose projects whose data this is.  Data that is used in place may be shared with others."""
        if data.project:
            return {data.project}
        answer = self._survey.answers[data.machine]
        writers = [container for container in answer.returning if any(map(data.includes, container.sources))]
        projects = {container.project for container in writers}
        projects |= {mount.project for mount in answer.mounts if mount.source == data.source}
        own = projects.intersection(self._search.projects) if data.use.writes or data.is_directory else set()
        if own or not data.is_directory:
            return own
        # The project's folder may have another name on the machine.
        unit = unit_names.parse(data.use.unit).prefix
        return {container.project for container in writers if self._search.services.get(container.service) == unit}

    # -- candidates -------------------------------------------------------------------------------

    def _by_name(self, wanted: Sequence[Use]) -> Iterator[_Candidate]:
        named: dict[str, list[tuple[Use, str]]] = {}
        for use in wanted:
            named.setdefault(use.source, []).append((use, ""))
            if path := host_paths.path_of(use.source):
                named.setdefault(path, []).append((use, ""))
            for project in self._search.projects if use.source in self._search.keys else ():
                named.setdefault(f"{project}_{self._search.keys[use.source]}", []).append((use, project))
        for machine, answer in self._survey.answers.items():
            for name, finding in answer.found.items():
                for use, project in named.get(name, ()):
                    if not project or finding.project in ("", project):  # a_b_c may be of a or of a_b
                        yield _Candidate(use, name, machine, finding, project)

    def _by_container(self, specs: Sequence[UnitSpec], wanted: Sequence[Use]) -> Iterator[_Candidate]:
        """Anonymous volumes and folders are known only by the containers that mount them."""
        units = {(spec.name.prefix, spec.name.instance or "1"): spec.name.full for spec in specs}
        new = {(use.unit, use.target): use for use in wanted if not use.is_path}
        kept = {(use.unit, use.target) for spec in specs for use in uses(spec)}
        untied = {(use.unit, use.target) for use in untied_uses(specs, ()) if not use.is_path}
        for machine, answer in self._survey.answers.items():
            for mount in answer.mounts:
                place = units.get((self._search.services.get(mount.service, ""), mount.replica), ""), mount.target
                if (finding := answer.found.get(mount.source)) is None or finding.is_empty:
                    continue
                if place in new and host_paths.path_of(new[place].source):
                    continue  # it is known by its path
                if place in new:
                    yield _Candidate(new[place], mount.source, machine, finding, mount.project)
                elif place not in kept and (not mount.source.startswith("/") or place in untied):
                    source = mount.source if mount.source.startswith("/") else f"the volume {mount.source}"
                    self._result.warnings.append(
                        f"Compose's service {mount.service} has data at {mount.target}, which no unit keeps: it stays "
                        f"in {source} on {self._name(machine)}"
                    )

    def _may_adopt(self, one: _Candidate) -> bool:
        """Whether a candidate counts; the plan names those with data that do not."""
        volume = one.use.source
        warnings = self._result.warnings
        if one.is_directory:
            return self._may_copy_directory(one)
        if not one.project:
            return not (one.finding.is_empty and self._is_own(one.use))
        if one.finding.is_empty:
            return False
        if self._state.volumes.copies(volume):
            self._compare(one)
        elif self._is_imported(one):
            self._check_users(one)
        elif one.source.startswith("/"):
            self._miss_folder(one)
        elif one.project != self._search.project:
            how = f"'--adopt-project {one.project}' copies it"
            warnings.append(f"{volume} starts without the data in {self._where(one)}; {how}")
        else:
            return True
        return False

    def _may_copy_directory(self, directory: _Candidate) -> bool:
        if directory.finding.is_empty:
            return False
        volume = directory.use.source
        if not self._state.volumes.copies(volume):
            return True
        if directory.finding.has_changed and self._search.project:  # as when Compose has run again since
            self._result.refusals.append(
                f"{self._where(directory)} has changed since it was copied into {volume}; --no-adopt keeps that copy. "
                f"To copy it again, first delete all volumes of the application with 'argosy app remove "
                f"{self._application} --volumes'"
            )
        return False

    def _miss_folder(self, one: _Candidate) -> None:
        """Compose has run in another folder than the client's.  Once the volume exists, it is too late to import."""
        search = self._search
        volume = one.use.source
        text = (
            f"without the data that Compose has in {self._where(one)}; deploy from the project's folder on that "
            "machine, or mount this absolute path"
        )
        is_filled = volume in search.imports and volume not in search.placeholders
        if is_filled or one.project != search.project or (search.machines and one.machine not in search.machines):
            self._result.warnings.append(f"{volume} starts {text}")
        else:
            self._result.refusals.append(f"{volume} would start {text}; --no-adopt starts without Compose's data")

    def _compare(self, one: _Candidate) -> None:
        """The volume exists, as after a release that has failed; Compose may have run again since."""
        volume = one.use.source
        is_imported = self._is_imported(one)
        stamps = [
            done.stamp
            for done in self._state.volumes.operations(volume)
            if done.phase is VolumePhase.DONE and done.stamp
            if is_imported or (done.copy_of, done.target) == (one.source, one.machine)
        ]
        if not stamps or (one.project != self._search.project and stamps[-1] != one.finding.stamp):
            self._result.warnings.append(f"{volume} exists, so {self._where(one)} is not copied into it")
            return
        if self._search.project:
            self._check_users(one)
        if stamps[-1] != one.finding.stamp:
            self._result.refusals.append(
                f"{self._where(one)} has changed since it was copied into {volume}. To copy it again, run 'argosy "
                f"volume forget {volume}', and 'docker volume rm {volume}' on its machine; --no-adopt keeps the copy"
            )
        self._result.notes.append(f"{volume} is a copy of {self._where(one)}, which is kept")

    # -- one group of units -----------------------------------------------------------------------

    def _settle(self, group: list[UnitSpec], wanted: list[Use], candidates: list[_Candidate]) -> None:
        """Choose the home of a group, give it the data that is there, and account for all other data."""
        volumes = self._state.volumes
        obstacles = {machine: self._obstacle(group, machine) for machine in sorted({one.machine for one in candidates})}
        reachable = [one for one in candidates if not obstacles[one.machine]]
        expects_data = self._expects_data(wanted, candidates)
        if reachable:
            home = self._choose(reachable)
            if not home:
                self._refuse_ambiguous(reachable)
                return
        elif expects_data:
            home = next((machine for machine in self._search.machines if not self._obstacle(group, machine)), "")
        else:
            home = ""

        taken = {one.use.source: one for one in candidates if one.machine == home}
        for one in candidates:
            obstacle = obstacles[one.machine]
            self._report(one, self._fate_of(one, group, taken.get(one.use.source), obstacle), obstacle)
        for one in taken.values():
            self._take(one)
        for use in wanted:
            if use.source not in taken and not volumes.copies(use.source):
                self._miss(use, home)

        # A silent machine matters only if its answer could change the home. Otherwise one lost machine would stop
        # every new application.
        if self._survey.silent and expects_data and not self._is_home_given(group):
            self._result.refusals.append(
                f"{_listed(self._survey.silent)} did not answer, and may have data for {wanted[0].unit}; try again "
                "when it is back, or choose the machine to take the data from with --adopt-from"
            )
        if home:
            new = (volume for spec in group for volume in spec.volumes if not volumes.copies(volume))
            self._result.homes |= dict.fromkeys(new, home)

    def _expects_data(self, wanted: list[Use], candidates: list[_Candidate]) -> bool:
        """Return whether there is a sign of existing data. A new volume of the application's own is none."""
        mounts_outside_storage = not all(map(self._is_own, wanted))
        replaces_host_path = any(host_paths.path_of(use.source) for use in wanted)
        return bool(candidates) or mounts_outside_storage or replaces_host_path

    def _is_home_given(self, group: list[UnitSpec]) -> bool:
        """Return whether ``--adopt-from``, a pin or a volume that exists already says where a group belongs."""
        has_volume = any(self._state.volumes.copies(volume) for spec in group for volume in spec.volumes)
        return bool(self._search.machines) or _is_pinned(group) or has_volume

    def _fate_of(self, data: _Candidate, group: list[UnitSpec], at_home: _Candidate | None, obstacle: str) -> _Fate:
        """``at_home`` is what the same mount gets on the home. ``obstacle`` keeps the group off the data's machine."""
        cases = {
            _Fate.TAKEN: at_home is not None and at_home.machine == data.machine,
            _Fate.EMPTY: data.finding.is_empty,
            _Fate.ALSO_AT_HOME: at_home is not None and at_home.finding.identity == data.finding.identity,
            _Fate.ONE_PER_MACHINE: not obstacle,
            _Fate.HOME_HAS_DATA: at_home is not None and not at_home.finding.is_empty,
            _Fate.NOT_CHOSEN: bool(self._search.machines),
            _Fate.VOLUME_EXISTS: bool(self._state.volumes.copies(data.use.source)),
            _Fate.PATH_OF_PINNED_UNIT: data.use.is_path and _is_pinned(group),
        }
        return next((fate for fate, fits in cases.items() if fits), _Fate.STRANDED)

    def _report(self, data: _Candidate, fate: _Fate, obstacle: str) -> None:
        """Add the warning or the refusal that a fate calls for."""
        left_behind = f"{data.use.unit} does not get {self._where(data)}: {obstacle}"
        match fate:
            case _Fate.TAKEN:
                self._check_users(data)
            case _Fate.EMPTY | _Fate.ALSO_AT_HOME | _Fate.ONE_PER_MACHINE:
                pass
            case _Fate.HOME_HAS_DATA | _Fate.NOT_CHOSEN | _Fate.VOLUME_EXISTS | _Fate.PATH_OF_PINNED_UNIT:
                self._result.warnings.append(left_behind)
            case _Fate.STRANDED:
                self._result.refusals.append(
                    f"{left_behind}. Let it run there, or confirm another machine with --adopt-from"
                )

    def _obstacle(self, group: list[UnitSpec], machine: str) -> str:
        """Return why a machine cannot be the home of a group, or an empty string if it can."""
        if self._search.machines and machine not in self._search.machines:
            return "--adopt-from names another machine"
        refusals = (lasting_refusal(spec, self._state.machines[machine], self._state.volumes) for spec in group)
        return next(filter(None, refusals), "")

    def _choose(self, candidates: list[_Candidate]) -> str:
        """The machine that has all of the data; empty if there is none, or no single one."""
        by_source: dict[str, list[_Candidate]] = {}
        for one in filter(self._is_needed, candidates):
            by_source.setdefault(one.use.source, []).append(one)
        machines = {one.machine for one in candidates}
        for found in by_source.values():
            filled = [one for one in found if not one.finding.is_empty]
            holders = {one.machine for one in filled or found}
            # such as certificates or logs, which each machine has for itself
            is_common = len(holders) == len(self._survey.answers) and all(one.use.only_reads_path for one in found)
            is_ambiguous = len({one.finding.identity for one in filled}) > 1 and not is_common
            machines &= set() if is_ambiguous else holders
        # Among equals, prefer a machine that is not being drained, and then the home of another group.
        used = set(self._result.homes.values())
        return min(machines, key=lambda one: (self._state.machines[one].draining, one not in used, one), default="")

    def _is_needed(self, data: _Candidate) -> bool:
        """Return whether a candidate restricts the choice of the home. An external volume must exist, even if empty."""
        return not data.finding.is_empty or data.use.source in self._search.required

    def _refuse_ambiguous(self, candidates: list[_Candidate]) -> None:
        places = sorted({self._where(one) for one in candidates if self._is_needed(one)})
        self._result.refusals.append(
            f"{candidates[0].use.unit} could get its data from several machines: {_listed(places)}; "
            "choose one with --adopt-from MACHINE"
        )

    def _take(self, one: _Candidate) -> None:
        result = self._result
        volume = one.use.source
        if self._state.volumes.copies(volume):
            return
        if one.project or one.is_directory or not self._is_own(one.use):
            result.adopted.append(self._where(one))
        self._refuse_stale(one)
        if volume in self._search.required and volume.startswith(scoped(self._application, "")):
            why = "it is external, but named like the application's own"
            result.warnings.append(f"'app remove --volumes' would delete {self._where(one)}: {why}")
        if one.is_directory and one.finding.obstacle:
            result.refusals.append(f"{self._where(one)} cannot become a volume: {one.finding.obstacle}")
        elif one.is_directory:
            result.copies.append(Copy(volume, one.source, self._name(one.machine), one.finding.stamp))
            result.notes.append(f"{self._where(one)} is copied into {volume}, and kept")
        elif one.project:
            result.copies.append(Copy(volume, one.source, self._name(one.machine), one.finding.stamp))
            result.notes.append(f"{self._where(one)} is copied into {volume}, and kept; --no-adopt starts without it")
        else:
            remark = ", which is empty" if one.finding.is_empty else ""
            result.notes.append(f"{one.use.unit} uses {self._where(one)}{remark}")

    def _refuse_stale(self, data: _Candidate) -> None:
        """Data that has been copied before lacks all later writes, so using it again needs an explicit choice."""
        copies = [volume for volume in self._copies_of(data) if volume not in self._mounted]
        if self._search.copies_again or data.finding.is_empty:
            return
        if data.use.is_path and data.finding.was_copied and not self._search.machines:
            override = f"'--adopt-from {self._name(data.machine)}' uses the directory all the same"
        elif copies and (data.project or data.is_directory):
            override = "--adopt-again copies the older data all the same"
        else:
            return
        if copies:
            override = f"{earlier_copies.advice(copies[0], self._application, self._state, self._existing)}; {override}"
        self._result.refusals.append(
            f"{self._where(data)} was copied into {_listed(copies) or 'a volume'} earlier, and lacks what was written "
            f"to that; {override}"
        )

    def _copies_of(self, data: _Candidate) -> list[str]:
        return earlier_copies.of_source(data.source, data.machine, data.finding, data.project, self._state.volumes)

    def _miss(self, use: Use, machine: str) -> None:
        if path := host_paths.path_of(use.source):
            self._result.warnings.append(f"no data was found in {path}, so the volume {use.source} starts empty")
        if self._is_own(use):
            return
        result = self._result
        where = f"is not on {self._name(machine)}" if machine else f"was found on no machine that can run {use.unit}"
        problems = result.refusals
        if use.source in self._search.required:
            problems.append(f"the external volume {use.source} {where}; create it with 'docker volume create'")
        elif use.is_path and looks_like_file(use.source, use.target):
            problems.append(f"the file {use.source} {where}; create it, or a folder of that name if it is one")
        elif not any(use.source in answer.missing for answer in self._survey.answers.values()):
            result.warnings.append(f"{use.source} {where}, so it starts empty")

    def _check_users(self, one: _Candidate) -> None:
        self._taken.append(one)
        for user in one.rivals:
            if user.is_running and self._search.is_preview:
                self._result.warnings.append(
                    f"the container {user.name} uses {self._where(one)}; stop it before you deploy, for example with "
                    "'docker compose stop'"
                )
            elif user.is_running:
                how = "stop it first, for example with 'docker compose stop'"
                self._result.refusals.append(f"the container {user.name} uses {self._where(one)}; {how}")

    def _is_imported(self, one: _Candidate) -> bool:
        """Whether it is the client's own folder.  The stamp of one that is in use changes at any time."""
        volume = one.use.source
        finding = one.finding
        is_same = finding.stamp == self._search.stamps.get(volume) or any(user.is_running for user in finding.users)
        return one.source == self._search.imports.get(volume) and is_same

    def _is_own(self, use: Use) -> bool:
        return use.source.startswith(scoped(self._application, "")) and use.source not in self._search.required

    def _where(self, one: _Candidate) -> str:
        return f"{one.what} on {self._name(one.machine)}"

    def _name(self, machine: str) -> str:
        return self._state.machines[machine].name


def _is_pinned(group: list[UnitSpec]) -> bool:
    return any(spec.machine_id for spec in group)


def _best(candidates: list[_Candidate]) -> list[_Candidate]:
    """On each machine, one source for each volume: itself, else Compose's by its name, else an anonymous one."""
    first: dict[tuple[str, str], str] = {}
    ordered = sorted(candidates, key=lambda one: bool(one.project))
    return [one for one in ordered if first.setdefault((one.machine, one.use.source), one.source) == one.source]


def _listed(names: Sequence[str]) -> str:
    return first_of(names, _NAMED_MAX)
