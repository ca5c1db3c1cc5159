"""The first screen of ``app status``: the release, the requests and the services."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator

from actors.operator.verbs.apps.app import AppStatus, BackupReach, ServiceRow, StandbyCopy
from actors.operator.verbs.rows import UnitRow
from argosy_core.rules.figures.values import RequestFigures

from ..output import show
from ..output.show import ColumnsOf, Table

#: The most machines that the row of a service names.
_MACHINES_MAX = 3
#: The states of a service that need no look at its units.
_CALM = ("running", "completed", "idle")


def head_lines(status: AppStatus) -> Iterator[str]:
    """Yield the state, the live release and the requests."""
    where = f" on the cluster {status.cluster}" if status.cluster else ""
    yield show.cell(f"{status.app}{where}: {status.state}, {status.healthy}/{status.units} healthy")
    if status.detail:
        yield f"  {show.cell(status.detail)}"
    for release in status.releases:
        if release.release == status.release:
            commit = f", commit {release.commit.label}" if release.commit else ""
            yield show.cell(f"Release {release.release} of {show.stamp(release.ended or release.began)}{commit}")
    if status.backups is not None:
        yield show.cell(f"Backups: {_backups_in_words(status.app, status.backups)}")
    for copy in status.standby_copies:
        yield show.cell(f"Copy on the standby {copy.machine}: {_copy_in_words(copy)}")
    if status.requests is not None or status.request_notices:
        yield f"Requests in 15 min: {_describe(status.requests)}"
    yield from (f"  {show.cell(notice)}" for notice in status.request_notices)


def _backups_in_words(name: str, backups: BackupReach) -> str:
    if backups.count is None:
        return f"none is recorded yet; 'argosy app backups {name}' reads the repository"
    if not backups.count:
        return "none is usable"
    age = backups.newest_safe_age
    newest = "none is safe" if age is None else f"the newest safe one is {show.age(age)} old"
    return f"{newest}; they reach back {show.age(backups.oldest_age)} ({backups.count} in all)"


def _copy_in_words(copy: StandbyCopy) -> str:
    state = "none" if copy.age is None else f"{show.age(copy.age)} old"
    if copy.reason:
        return f"{state} ({copy.reason})"
    return state if copy.is_up_to_date else f"{state} (it is fetching the newest backup)"


def _describe(requests: RequestFigures | None) -> str:
    if requests is None:
        return "unknown"
    rate = requests.requests_per_s
    if not rate:
        return "none"
    texts = [f"{_rounded(rate)}/s" if rate >= 1 else f"{_rounded(rate * 60)}/min"]
    texts.append(f"{_rounded(100 * requests.errors_per_s / rate)}% errors")
    if requests.median_s is not None and requests.p95_s is not None:
        texts.append(f"median {_duration(requests.median_s)}, 95% within {_duration(requests.p95_s)}")
    return ", ".join(texts)


def _rounded(number: float) -> str:
    """Keep two digits of a small number, so that a rare error does not show as none."""
    return f"{number:.0f}" if number >= 10 else f"{number:.2g}"


def _duration(seconds: float) -> str:
    return f"{seconds * 1000:.0f} ms" if seconds < 1 else f"{seconds:.1f} s"


def service_table(status: AppStatus) -> Table:
    """Return a row for each service, with the sums of its units."""
    units: dict[str, list[UnitRow]] = {row.unit: [] for row in status.services}
    for unit in status.instances:
        units.get(_service_of(unit.unit, units), []).append(unit)
    columns: ColumnsOf[ServiceRow] = [
        ("SERVICE", lambda row: row.label),
        ("STATE", lambda row: row.state),
        ("HEALTHY", lambda row: f"{row.healthy}/{row.units}"),
        ("MACHINE", lambda row: _machines(units[row.unit])),
        ("RESTARTS", lambda row: _sum(unit.restarts for unit in units[row.unit])),
        ("CPU", lambda row: show.processors(_sum(unit.cpu for unit in units[row.unit]))),
        ("MEMORY", lambda row: show.amount(_sum(unit.memory_bytes for unit in units[row.unit]))),
    ]
    if any(row.detail for row in status.services):
        columns = [*columns, ("DETAIL", lambda row: row.detail)]
    return Table.of(status.services, columns)


def notable_units(status: AppStatus) -> list[UnitRow]:
    """Return the units of the services that are changing or unwell, and those of no service, such as one-off runs."""
    services = {row.unit: row.state in _CALM and row.healthy == row.units for row in status.services}
    return [unit for unit in status.instances if not services.get(_service_of(unit.unit, services))]


def _service_of(unit: str, services: Container[str]) -> str:
    """Return the name of a unit's file, which for a replica is that of its template."""
    prefix, at, rest = unit.partition("@")
    return f"{prefix}@.{rest.rpartition('.')[2]}" if at and unit not in services else unit


def _machines(units: Iterable[UnitRow]) -> str:
    names = sorted({unit.machine for unit in units if unit.machine})
    return ",".join(names) if len(names) <= _MACHINES_MAX else f"{len(names)} machines"


def _sum(figures: Iterable[float | None]) -> float | None:
    seen = [figure for figure in figures if figure is not None]
    return sum(seen) if seen else None
