"""Confined containers: those that an operator of an application may write without an administrator.  Pure.

A confined container has nothing of its machine, and names only what belongs to its application.  Keys are refused
unless they are listed here or in ``argosy_core/rules/unitfile/container/powers.py``, so a new one is refused from the
start.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from fnmatch import fnmatchcase
from typing import NamedTuple

from ..files.layout import synced_versions
from ..files.records import owner_of
from ..images.names import may_be_id
from ..unit_identity import KeyRight, parse_keys
from ..unitfile import instances, names, parser, syntax
from ..unitfile.container.powers import written_by
from ..unitfile.container.seal import time_zone_mounts
from ..unitfile.container.section import ContainerSpec, Writer, named_volumes
from ..unitfile.dialect import Dialect, unmarked
from ..unitfile.directives.files import WRITABLE
from ..unitfile.directives.routes import password_secrets
from ..unitfile.spec import DEFAULT_PRIORITY, RELATIONS, SERVICE_RELATIONS, UnitSpec
from ..unitfile.syntax import Setting
from ..unitfile.volumes import dumped_volume
from ..volumes import host_paths
from .project import scoped

_LIMITS = "StartLimitIntervalSec StartLimitInterval StartLimitBurst"
#: The keys that an operator writes, by section.
_OPEN = {
    section: frozenset(keys.split())
    for section, keys in {
        "Unit": f"Description Documentation {_LIMITS} {' '.join(RELATIONS)}",
        "Service": f"""
            Type RemainAfterExit Restart RestartSec RestartSteps RestartMaxDelaySec TimeoutSec TimeoutStartSec
            TimeoutStopSec RuntimeMaxSec SuccessExitStatus RestartPreventExitStatus RestartForceExitStatus MemoryMax
            MemorySwapMax CPUQuota CPUWeight TasksMax {_LIMITS}""",
        "Container": " ".join(written_by(Writer.OPERATOR)),
        "Volume": "VolumeName ServiceName User Group UID GID Copy Label",
        "Network": "NetworkName ServiceName Internal DisableDNS",
        "Install": "WantedBy",
        "Timer": """
            Unit OnCalendar OnActiveSec OnBootSec OnUnitActiveSec OnUnitInactiveSec Persistent RandomizedDelaySec
            AccuracySec""",
        "X-Fleet": "MachineOf",
        "X-Argosy": """
            DumpCommand DumpOf
            Application Service Port WithdrawDelay Update Cpu Memory MaxPerMachine MaxUnavailable Spread Placement
            OnPartition LostAfter Reschedule MovableVolumes OnVolumeLoss VolumeStorage
            WithVolumes File FileVersion SecretVersion HealthInterval HealthTimeout
            HealthRetries HealthStartPeriod PreferSite Reachable StartAfter StartRequires RestartWith ServesWithout""",
    }.items()
}
#: The keys whose lines may stay as an administrator wrote them; they give a container no power over its machine.
_KEPT = {
    "Container": written_by(Writer.KEPT),
    "X-Fleet": frozenset(("MachineID", "MachineMetadata", "Conflicts", "Global")),
    "X-Argosy": frozenset(("Route", "HealthCheck", "Announce", "Keys", "Priority", "Affinity", "External", "Choice")),
}
#: The lines with which the scheduler and the kernel serve a unit last; anybody may write them.
YIELDING = (("Service", "OOMScoreAdjust", "1000"), ("Service", "CPUWeight", "10"), ("X-Argosy", "Priority", "0"))
#: The kept keys that reach keys in the store.
_OF_STORE = ("Announce", "Keys")
#: Keys with names that are checked; only the instance may vary in them, so they mean the same on every machine.
_NAMING = (
    *RELATIONS,
    *SERVICE_RELATIONS,
    *"Unit MachineOf Secret Network VolumeName NetworkName ContainerName WithVolumes MovableVolumes".split(),
    "VolumeStorage",
)
#: What an operator's own lines must not have.  The name of an instance may contain a colon, which would turn
#: ``Volume=/etc%i/a`` into a path of the machine, and ``Port=a%i`` into a fixed port.
_VARYING = {
    **dict.fromkeys(_NAMING, re.compile(r"%[^i]|[$\\]")),
    "Volume": re.compile(r"%[^i]|[$\\]|^/.*%"),
    "Image": re.compile(r"[%$\\]"),
    **dict.fromkeys(("PostStart", "PreStop"), re.compile(r"(?<!%)(%%)*%(?!%)")),  # %I could add a key to the JSON
    **dict.fromkeys(("Port", "PublishPort"), re.compile("%")),
}
#: Keys that cannot be checked if they have a variable that only the machine knows.
_NEEDED_EARLY = frozenset(("Volume", "PublishPort"))
#: Instances that have nothing in common; they stand for all that have no drop-ins of their own.
_SAMPLES = ("0any0", "1any1")


#: The kinds of :class:`Storage`.
VOLUME = "volume"
FILE = "file"


class Storage(NamedTuple):
    """What several containers may have mounted: a volume, or a shipped file with ``mount=rw``."""

    kind: str
    name: str  # of a file, its source
    owner: str = ""  # of a file: the application or unit that has shipped it

    def includes(self, other: Storage) -> bool:
        """Whether it is the other one; ``*`` in the name of a volume stands for the name of any instance."""
        return self == other or (self.kind == other.kind == VOLUME and fnmatchcase(other.name, self.name))


def problem(
    application: str,
    unit: str,
    text: str,
    stored: str,
    units: Collection[str],
    is_restored: bool = False,
    granted: Collection[tuple[str, str]] = (),
) -> str:
    """Why only an administrator may write a valid file; empty if it is confined.

    ``stored``: the unit's file so far, whose names and ports it may keep.  ``units``: those of the application.
    ``is_restored``: it is from a backup, which also brings back ports, routes, placement and time zone files.
    ``granted``: the keys and values in [X-Argosy] that an administrator has approved for every unit of a clone.
    """
    if _keys_in(text, Dialect.LEGACY) != _keys_in(text, Dialect.CURRENT):  # one of them would not be checked
        return "its lines can be read in two ways; end them with a line feed, and continue them with one backslash"
    own_texts = instances.own_texts(unmarked(text))
    if own_texts and (not names.parse(unit).is_template or not own_texts.keys().isdisjoint(_SAMPLES)):
        return f"only administrators can write [{instances.SECTION}{min(own_texts)}]"
    own = {name for name in units if not any(sample in name for sample in _SAMPLES)}
    try:
        for name in variants(unit, text):
            if found := _of_lines(name, text, stored, is_restored, granted):
                return found
            if found := _of_unit(application, name, text, stored, own, is_restored):
                return found
        if not is_restored:
            return priority_excess(unit, text, stored)
    except ValueError as error:
        return str(error)
    return ""


def priority_excess(unit: str, text: str, stored: str, default: int = DEFAULT_PRIORITY) -> str:
    """Return the reason if a file has a higher priority than the stored one, or than ``default`` if it is new."""
    if not unit.endswith(".service"):
        return ""
    for name in dict.fromkeys([*variants(unit, text), *variants(unit, stored)]):
        highest = parser.load_shared(name, stored).priority if stored else default
        priority = parser.load_shared(name, text).priority
        if priority > highest:
            return (
                f"only administrators can raise its priority from {highest} to {priority}; "
                f"set x-argosy.priority, or Priority= in a unit file, to {highest} or less"
            )
    return ""


def problem_of_copy(application: str, unit: str, text: str, originals: Iterable[UnitSpec]) -> str:
    """Why a one-off container or an extra template has more than the service that it was made from; empty if not.

    The same lines may mean something else in the copy: ``%i`` is empty only in a unit that is no instance.
    """
    had = {
        one for spec in originals for one in (*_reach(application, spec), f"the unit {spec.name.full} in MachineOf=")
    }
    for name in variants(unit, text):
        for found in (one for one in _reach(application, parser.load_shared(name, text)) if one not in had):
            return f"{_without_samples(found, '%i')} does not belong to {application}"
    return ""


def _reach(application: str, spec: UnitSpec) -> Iterator[str]:
    """What a unit has beyond its application.  A copy needs other aliases than its original."""
    yield from _foreign(application, spec, (), with_aliases=False)
    yield from _powers(spec.container or ContainerSpec())


def chosen_applications(unit: str, text: str) -> Iterator[tuple[str, str]]:
    """The applications that the name of an instance chooses, each with what the instance would have of it."""
    if "%" in text and unit.endswith(".service"):
        with suppress(ValueError):  # it cannot run
            specs = (parser.load_shared(name, text) for name in (unit, sample_of(names.parse(unit).template)))
            own, any_other = (list(named_resources(spec, spec.container or ContainerSpec())) for spec in specs)
            fixed = {name.partition(".")[0] for _, name in any_other}
            for kind, name in own:
                scope, dot, _ = name.partition(".")
                if dot and scope not in fixed and "/" not in scope:
                    yield scope, kind.format(name)


def sample_of(unit: str) -> str:
    """An instance that stands for all of a template; any other unit itself."""
    return unit.replace("@.", f"@{_SAMPLES[0]}.", 1)


def used_storage(spec: UnitSpec) -> set[Storage]:
    """All that a container could read what another one has written from."""
    volumes = named_volumes(spec.container) if spec.container is not None else ()
    return {Storage(VOLUME, volume) for volume in volumes} | _shared_files(spec)


def written_storage(spec: UnitSpec) -> set[Storage]:
    """The part of that which it may change."""
    volumes = (source for source, is_written in _mounts(spec.container or ContainerSpec()) if is_written)
    return {Storage(VOLUME, _without_samples(volume, "*")) for volume in volumes} | _shared_files(spec)


def written_by_file(unit: str, text: str) -> set[Storage]:
    """The same for all containers of a file."""
    found: set[Storage] = set()
    for name in variants(unit, text) if unit.endswith(".service") else ():
        with suppress(ValueError):  # it cannot run
            found |= written_storage(parser.load_shared(name, text))
    return found


def _shared_files(spec: UnitSpec) -> set[Storage]:
    """The containers of a machine share one copy for each source and owner.

    See ``argosy/drivers/units/writable_files.py``.
    """
    sources = (file.source for file in spec.files if file.mount == WRITABLE)
    return {Storage(FILE, source, owner_of(spec.file_versions.get(source, ""))) for source in sources}


def _without_samples(text: str, replacement: str) -> str:
    return re.sub("|".join(_SAMPLES), replacement, text)


def synced_volumes(unit: str, text: str) -> set[tuple[str, str]]:
    """Return the volumes that get a folder's edits, each with the folder's version; ``*`` stands for any instance."""
    found: set[tuple[str, str]] = set()
    for name in variants(unit, text) if unit.endswith(".service") else ():
        with suppress(ValueError):
            found.update(synced_versions(parser.load_shared(name, text)))
    return {(_without_samples(volume, "*"), version) for volume, version in found}


def variants(unit: str, text: str) -> list[str]:
    """The names under which a file is checked."""
    if not names.parse(unit).is_template:
        return [unit]
    return [unit.replace("@", f"@{one}", 1) for one in (*_SAMPLES, *instances.own_texts(unmarked(text)))]


def _keys_in(text: str, dialect: Dialect) -> list[tuple[str, str]]:
    return [(setting.section, setting.key) for setting in syntax.read("", unmarked(text), dialect).settings]


def _settings(unit: str, text: str) -> list[Setting]:
    """The assignments that count for a unit: an instance with drop-ins has a whole file in that of its template."""
    text = instances.own_texts(unmarked(text)).get(names.parse(unit).instance, unmarked(text))
    return [setting for setting in syntax.read("", text).settings if instances.line_of(setting) is None]


def _of_lines(unit: str, text: str, stored: str, is_restored: bool, granted: Collection[tuple[str, str]]) -> str:
    approved = {(s.section, s.key, s.value) for s in _settings(unit, stored)}
    approved.update(("X-Argosy", key, value) for key, value in granted)
    settings = _settings(unit, text)
    if not unit.endswith(".timer") and not any(setting.section == "Container" for setting in settings):
        return "it runs on the machine itself, not in a container: an administrator deploys it"
    for setting in settings:
        if is_restored and setting.key in _KEPT.get(setting.section, ()) and setting.key not in _OF_STORE:
            continue
        if (setting.section, setting.key) == ("X-Argosy", "Keys"):
            if not _narrows_keys(setting.value, _settings(unit, stored)):
                return f"only administrators can give it further keys of the store: {setting.value[:80]}"
        elif (setting.section, setting.key) == ("X-Argosy", "Route") and _only_names_ports(setting.value, approved):
            continue
        elif not _is_allowed(setting, (setting.section, setting.key, setting.value) in approved):
            return f"only administrators can write {setting.key}={setting.value[:80]} in [{setting.section}]"
    return ""


def _only_names_ports(value: str, approved: Collection[tuple[str, str, str]]) -> bool:
    """Return whether a value of ``Route=`` is an approved one, in which routes that had no port now have a number.

    A translation adds the number when it closes that port. The operator chooses the container's ports anyway.
    """
    new = value.split(" ")
    stored = (old.split(" ") for *key, old in approved if key == ["X-Argosy", "Route"])
    return any(len(old) == len(new) and all(map(_is_same_route, old, new, strict=True)) for old in stored)


def _is_same_route(old: str, new: str) -> bool:
    had_port = re.search(r",\s*port=", old, re.IGNORECASE)
    return new == old or (not had_port and re.sub(r'^([^,]+),port=[0-9]+(?=[,"]|$)', r"\1", new) == old)


def _narrows_keys(value: str, stored: Iterable[Setting]) -> bool:
    """Return whether a value of ``Keys=`` allows nothing that the stored file does not, for any instance."""
    granted: list[KeyRight] = []
    for setting in stored:
        if (setting.section, setting.key) == ("X-Argosy", "Keys"):
            granted = granted + _key_rights(setting.value) if setting.value else []
    return all(any(right.includes(wanted) for right in granted) for wanted in _key_rights(value))


def _key_rights(value: str) -> list[KeyRight]:
    return parse_keys(value, _with_whole_specifiers) if value else []


def _with_whole_specifiers(key: str) -> str:
    """Escape a final percent sign, which a longer key could otherwise turn into a specifier."""
    return f"{key}%" if key.replace("%%", "").endswith("%") else key


def _is_allowed(setting: Setting, is_approved: bool) -> bool:
    section = setting.section.partition(" ")[0]
    key = setting.key
    if section == "Build" and setting.section.endswith(".build"):
        return True  # the client builds
    if (section, key, setting.value) in YIELDING:
        return True
    if (section, key) == ("X-Argosy", "Priority") and setting.value.isdecimal():
        return True  # `priority_excess` checks the value that is in effect.
    if key in _KEPT.get(section, ()):
        return is_approved
    is_fixed = key not in _VARYING or not _VARYING[key].search(setting.value)
    return key in _OPEN.get(section, ()) and (is_approved or is_fixed)


def _of_unit(application: str, unit: str, text: str, stored: str, units: Collection[str], is_restored: bool) -> str:
    if unit.endswith(".timer"):
        started = parser.load_timer(unit, text).unit
        found = [f"the unit {started}"] if started not in units else []
    else:
        spec = parser.load_shared(unit, text)
        if spec.application != application:
            return f"{unit} needs Application={application}"
        inner = spec.container or ContainerSpec()
        time_zones = time_zone_mounts(inner) if is_restored else set()
        for power in _powers(inner, time_zones):
            return f"only administrators can give a container {power} of its machine"
        kept = set(_foreign(application, parser.load_shared(unit, stored), ())) if stored else set()
        kept.update((*_ports(spec), *_path_volumes(spec)) if is_restored else ())
        kept.update(f"the volume {path}" for path in time_zones)
        found = [one for one in _foreign(application, spec, units) if one not in kept]
    return f"{found[0]} does not belong to {application}: an administrator deploys it" if found else ""


def _foreign(application: str, spec: UnitSpec, units: Collection[str], with_aliases: bool = True) -> Iterator[str]:
    """What a unit uses that is not its application's, and how: one use does not entitle an operator to another."""
    inner = spec.container or ContainerSpec()
    prefix = scoped(application, "")
    for key, others in (*spec.related.items(), ("MachineOf", spec.machine_of)):
        yield from (f"the unit {other} in {key}=" for other in others if other not in units)
    yield from _ports(spec)
    resources = named_resources(spec, inner, with_aliases)
    yield from (kind.format(name) for kind, name in resources if not name.startswith(prefix))
    yield from _path_volumes(spec)
    if may_be_id(inner.image):
        yield f"an image whose id begins with {inner.image} (a name needs its tag, as in web:latest)"
    if spec.container is not None and ("bridge" in inner.networks or not (inner.networks or inner.private_networks)):
        yield "the engine's default network"


def _path_volumes(spec: UnitSpec) -> Iterator[str]:
    """The first unit that names such a volume would create it, and so replace a host path of the application."""
    for volume in (*spec.volumes, *spec.shared_volumes):
        if path := host_paths.path_of(volume):
            yield f"the volume for the host path {path}"
        elif (sample := re.search("|".join(_SAMPLES), volume)) and host_paths.may_begin(volume[: sample.start()]):
            yield f"the volume {_without_samples(volume, '%i')}, which an instance could make that of a host path,"


def chosen_paths(unit: str, text: str) -> list[str]:
    """The host paths whose volumes an instance has only because of its name."""
    if "%" not in text or not unit.endswith(".service"):
        return []
    try:
        own, any_other = (parser.load_shared(name, text) for name in (unit, sample_of(names.parse(unit).template)))
    except ValueError:  # it cannot run
        return []
    chosen = {*own.volumes, *own.shared_volumes}.difference(any_other.volumes, any_other.shared_volumes)
    return sorted(filter(None, map(host_paths.path_of, chosen)))


def _ports(spec: UnitSpec) -> Iterator[str]:
    yield from (f"the port {number}" for _, number in spec.ports if number)
    for port in (port for port in (spec.container or ContainerSpec()).publish if port.host.isdigit()):
        yield f"the port {port.host}/{port.protocol} on {port.address or 'all addresses'}"


def _mounts(inner: ContainerSpec) -> list[tuple[str, bool]]:
    """The source of each mount, and whether the container may change it."""
    binds = [(*bind.split(":", 2), "") for bind in inner.binds]
    mounts = [(source, target, "ro" in options.split(",")) for source, target, options, *_ in binds]
    mounts += [(mount.get("Source", ""), mount["Target"], mount["ReadOnly"]) for mount in inner.mounts]
    return [(source, not is_read_only or target in inner.chowned) for source, target, is_read_only in mounts]


def named_resources(spec: UnitSpec, inner: ContainerSpec, with_aliases: bool = True) -> Iterator[tuple[str, str]]:
    """The volumes, secrets and networks of a unit: pairs of a format that describes the use, and the name."""
    for source, is_written in _mounts(inner):
        yield "the volume {}", source
        if is_written:
            yield "the volume {}, which it would change,", source
    for volume, version in synced_versions(spec):
        yield f"the volume {{}}, which would get the files {version[-12:]},", volume
    yield from (("the volume {} in WithVolumes=", name) for name in spec.with_volumes)
    yield from (("the volume {} in MovableVolumes=", name) for name in spec.movable_volumes)
    yield from (("the volume {} in VolumeStorage=", one.volume) for one in spec.volume_storage)
    if spec.on_volume_loss == "start-empty":
        yield from (("the volume {}, which OnVolumeLoss= would give up,", name) for name in spec.movable_volumes)
    if spec.dump_command and (dumped := dumped_volume(spec)):
        yield "the volume {}, whose backups DumpCommand= would replace,", dumped
    yield from (("the secret {}", secret.name) for secret in (*inner.secrets, *spec.secrets))
    yield from (("the secret {} in Route=", name) for name in password_secrets(spec))
    for network in inner.private_networks:
        yield "the network {}", network.name
        if with_aliases:
            yield from ((f"the alias {alias} in the network {{}}", network.name) for alias in network.aliases)
    yield from [("the container's name {}", inner.name)] if inner.name else []


def _powers(inner: ContainerSpec, harmless: Collection[str] = ()) -> list[str]:
    """What a container has of its machine, apart from the ``harmless`` paths."""
    paths = [mount["Source"] for mount in inner.volumes] + [b.partition(":")[0] for b in inner.binds if b[0] == "/"]
    return [
        *(f"the path {path}" for path in paths if path not in harmless),
        *(f"the network {network}" for network in inner.networks if network not in ("none", "bridge")),
        *(["a privileged hook, and so control"] if inner.has_privileged_hook else []),
        *(f"a {key}= with a variable" for key in sorted(inner.late_keys & _NEEDED_EARLY)),
    ]
