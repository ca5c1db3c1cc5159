"""Counts the Compose projects in a folder that get a route and failover by options alone, and what stops the others.

It translates the files and judges the units, as a plan does for three healthy machines with an ingress and replicated
storage.  It starts nothing, and needs only Docker Compose.
"""

from __future__ import annotations

import posixpath
from collections import Counter
from collections.abc import Iterator
from contextlib import nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from unittest import mock

import click

from argosy.cli.apps.projects.compose import compose_file, read_translator
from argosy.cli.apps.projects.disk import LocalDisk
from argosy.cli.apps.projects.folder import units_of
from argosy_core.rules.apps.choices import Changes, Choice, Kind
from argosy_core.rules.apps.data import storage
from argosy_core.rules.apps.data import storage_choices as choices
from argosy_core.rules.apps.data.path_volumes import PathRewriter
from argosy_core.rules.apps.exposure import closed_ports, database_ports, stored_routes
from argosy_core.rules.apps.project import Project, ProjectError
from argosy_core.rules.backups.storage import path_volumes
from argosy_core.rules.compose import source
from argosy_core.rules.container.database_ports import exposed_database
from argosy_core.rules.network.resolv_conf import DNS_PORT
from argosy_core.rules.troubles.failover import obstacles
from argosy_core.rules.unitfile import dialect, names, parser
from argosy_core.rules.unitfile.host_ports import is_unbound
from argosy_core.rules.unitfile.ingress import routes
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.unitfile.syntax import UnitFileError
from argosy_core.rules.volumes import host_paths
from argosy_core.rules.volumes.machine_paths import looks_like_file

from . import self_updates

_APPLICATION = "app"
#: Ports in containers that are known not to speak HTTP, besides those of databases.
_NOT_HTTP = (22, 25, 53, 465, 587, 993, 1883, 2181, 5672, 9092, 25565)
#: UDP ports on which programs look for each other in a local network: SSDP, mDNS, Jellyfin, Syncthing and Plex.
_DISCOVERY = (1900, 5353, 7359, 21027, 32410, 32412, 32413, 32414)


@dataclass(slots=True)
class Judgement:
    """The result for one project.  ``obstacles`` and ``doubts`` have a reason for each kind."""

    name: str
    options: list[str] = field(default_factory=list)
    has_route: bool = False
    obstacles: dict[str, str] = field(default_factory=dict)
    doubts: dict[str, str] = field(default_factory=dict)
    updates: self_updates.Prospect = field(default_factory=self_updates.Prospect)

    @property
    def fails_over(self) -> bool:
        """Whether the verdict on survival would be yes."""
        return not self.obstacles and not self.doubts


class _CompleteDisk(LocalDisk):
    """Pretends that missing files exist, for collections that have only the Compose files."""

    def kind(self, path: str) -> source.Kind:
        if (kind := super().kind(path)) is not source.Kind.MISSING:
            return kind
        name = posixpath.basename(path)
        return source.Kind.FILE if looks_like_file(name, name) else source.Kind.EMPTY_FOLDER

    def read(self, path: str, bytes_max: int) -> bytes:
        return super().read(path, bytes_max) if Path(path).exists() else b"placeholder"

    def access(self, path: str) -> source.Access:
        return super().access(path) if Path(path).exists() else source.Access(0, 0, 0o644)

    def can_ship(self, path: str) -> bool:
        return not Path(path).exists() or super().can_ship(path)


def _specs(project: Project, paths: list[str]) -> list[UnitSpec]:
    """The services that run, with volumes in place of these paths."""
    units = units_of(project)
    texts = {names.parse(file.name).full: file.merged()[0] for file in units.files}
    rewriter = PathRewriter(project.name, paths, texts.values())
    return [
        parser.load_shared(unit.replace("@.", "@1."), dialect.marked(rewriter.rewrite(text)))
        for unit, text in texts.items()
        if unit.endswith(".service") and units.replicas.get(unit) != 0
    ]


def _service(spec: UnitSpec) -> str:
    return spec.name.prefix.removeprefix(f"{_APPLICATION}-").removesuffix("-pod")


def _routes(spec: UnitSpec) -> Iterator[str]:
    """A route for each TCP port that is open on all addresses: HTTPS for the first web port, and TCP for the others."""
    published = spec.container.publish if spec.container is not None and not spec.is_job else []
    ports = [port for port in published if port.protocol == "tcp" and is_unbound(port.address)]
    ports = [port for port in ports if not exposed_database("", port.port)]
    service, host = _service(spec), f"{_service(spec)}.example.com"
    if any(port.host == "443" for port in ports):  # its own TLS; port 80 is forwarded too
        yield f"{service}={host}"
        others = [port for port in ports if port.host not in ("80", "443")]
    else:
        web = [port for port in ports if port.port not in _NOT_HTTP]
        first = min(web, key=lambda port: port.host != "80", default=None)
        if first is not None:
            yield f"{service}={host},port={first.port}"
        others = [port for port in ports if first is None or port.port != first.port]
    for port in others:
        if port.host.isdigit() and int(port.host) != DNS_PORT:
            yield f"{service}=tcp:{port.host},port={port.port}"


def _data_paths(specs: list[UnitSpec]) -> list[str]:
    """The written directories that ``--adopt-path`` accepts, as far as their names tell."""
    uses = [use for spec in specs for use in storage.uses(spec) if use.is_path and use.writes]
    paths = {host_paths.normalized(use.source) for use in uses if not looks_like_file(use.source, use.target)}
    mounted = {path for spec in specs for path in host_paths.mounted_by(spec)}
    outermost = host_paths.outermost(mounted - {"/"})
    holders = {host_paths.holder_of(path, outermost) for path in paths} - {""}
    return sorted(path for path in holders if not host_paths.refusal(_APPLICATION, path))


def _closed_ports(spec: UnitSpec) -> Iterator[str]:
    """The ports of databases and of discovery protocols.  Any other UDP port may be the service's purpose."""
    for port in spec.container.publish if spec.container is not None and not spec.is_job else ():
        is_needless = exposed_database("", port.port) if port.protocol == "tcp" else port.port in _DISCOVERY
        if is_needless and is_unbound(port.address):
            yield closed_ports.ClosedPort(_service(spec), port.port, port.port, port.protocol).choice.subject


def _open_databases(spec: UnitSpec) -> list[Choice]:
    """The choices that keep the ports of databases from being bound to the loopback address."""
    published = spec.container.publish if spec.container is not None else []
    return [
        database_ports.kept_open(_service(spec), port.port) for port in published if exposed_database("", port.port)
    ]


def _judge(folder: Path, result: Judgement) -> None:
    """Choose the options from the plain translation, and judge the translation that has them."""
    translate = read_translator(folder, _APPLICATION)
    # With the databases' ports as the file writes them, the units tell which of those --close-port can close.
    plain = translate(joins=[choice for spec in _specs(translate(), []) for choice in _open_databases(spec)])
    specs, adopts = _specs(plain, []), bool(plain.offered_routes)
    omitted = [_service(spec) for spec in specs if adopts and spec.container and "traefik" in spec.container.image]
    specs = [spec for spec in specs if _service(spec) not in omitted]
    wanted, paths = [route for spec in specs for route in _routes(spec)], _data_paths(specs)
    closed = sorted({port for spec in specs for port in _closed_ports(spec)})
    result.options += ["--adopt-routes"] if adopts else []
    for option, values in (("--omit", omitted), ("--route", wanted), ("--close-port", closed), ("--adopt-path", paths)):
        result.options += (f"{option} {value}" for value in values)
    added = (*map(stored_routes.choice_of, wanted), *(Choice(Kind.OMISSION, service) for service in omitted))
    added += tuple(closed_ports.parse(port).choice for port in closed)
    project = read_translator(folder, _APPLICATION, adopt_routes=adopts, changes=Changes(added))()
    specs = _specs(project, paths)
    result.updates = self_updates.prospect_of(specs)
    result.has_route = any(not route.name.startswith(routes.TCP) for spec in specs for route in spec.routes)
    for kind, reason, is_certain in _obstacles(specs):
        (result.obstacles if is_certain else result.doubts).setdefault(kind, reason)


def _obstacles(specs: list[UnitSpec]) -> Iterator[tuple[str, str, bool]]:
    kinds, users = obstacles.ObstacleKind, choices.users_of(specs)
    for pin in sorted(path_volumes(specs)):
        yield kinds.HOST_PATH, f"{pin} cannot become a volume", True
    for spec in specs:
        yield from ((found.kind, found.reason, found.is_certain) for found in obstacles.of_container(spec))
        if spec.machine_id:
            yield kinds.PINNED, f"{_service(spec)} is pinned to {spec.machine_id}", True
        elif spec.machine_metadata or spec.machine_rules:
            yield kinds.CONSTRAINT, f"{_service(spec)} has placement constraints", False
        for volume in spec.volumes:
            if why := choices.obstacle(volume, users):
                yield kinds.LOCAL_VOLUME, f"{volume} cannot be replicated: {why}", True


def judge(folder: Path, name: str = "") -> Judgement:
    """Judge the project in a folder."""
    result = Judgement(name or folder.name)
    try:
        _judge(folder, result)
    except (ProjectError, UnitFileError) as error:
        result.obstacles["refused"] = " ".join(str(error).replace(f"{folder}/", "").split())[:200]
    return result


def report(results: list[Judgement]) -> Iterator[str]:
    """The lines of the report, in Markdown."""
    counts = {
        "projects": len(results),
        "are translated": sum("refused" not in result.obstacles for result in results),
        "get an HTTPS route": sum(result.has_route for result in results),
        "fail over": sum(result.fails_over for result in results),
        "**get both**": sum(result.has_route and result.fails_over for result in results),
        **self_updates.counts([result.updates for result in results]),
    }
    yield from ("| result | count |", "|---|---|", *(f"| {what} | {count} |" for what, count in counts.items()), "")
    kinds = Counter(kind for result in results for kind in _stoppers(result))
    yield from ("| what stops the others | projects |", "|---|---|")
    yield from (f"| {kind} | {count} |" for kind, count in kinds.most_common())
    yield from ("", "| project | options | what stops it |", "|---|---|---|")
    for result in results:
        options = f"`{' '.join(result.options)}`" if result.options else ""
        yield f"| {result.name} | {options} | {'; '.join(_stoppers(result).values()).replace('|', '/')} |"


def _stoppers(result: Judgement) -> dict[str, str]:
    found = result.obstacles | {f"{kind} (uncertain)": reason for kind, reason in result.doubts.items()}
    if not result.has_route and "refused" not in found:
        found["no-route"] = "it publishes no web port on all addresses"
    return found


@click.command(help=__doc__)
@click.argument("folder", type=click.Path(exists=True, file_okay=False, path_type=Path))
@click.option("--assume-files", is_flag=True, help="Pretend that the files which the projects mount or build exist.")
def main(folder: Path, assume_files: bool) -> None:
    """Print the report for all projects below a folder."""
    projects = [path for path in (folder, *sorted(folder.rglob("*"))) if path.is_dir() and compose_file(path)]
    with mock.patch("argosy.cli.apps.projects.compose.LocalDisk", _CompleteDisk) if assume_files else nullcontext():
        results = [judge(project.resolve(), "/".join(project.relative_to(folder).parts)) for project in projects]
    click.echo("\n".join(report(results)))


if __name__ == "__main__":
    main()
