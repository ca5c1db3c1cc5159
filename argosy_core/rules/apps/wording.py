"""Describes a release in the words of its project's files.  Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

lazy from kernel.util.one_line import joined

from .records import AppRecord, Release
lazy from .service_names import ServiceNames, recorded_in

#: The most lines of a release's summary that its history keeps.
LINES_MAX = 10
#: The most characters of one such line.
LINE_CHARS_MAX = 200


def summary_lines(changes: Iterable[tuple[str, Sequence[str]]]) -> list[str]:
    """Return a line for each group of services that change in the same way, given each service with its phrases."""
    groups: dict[str, list[str]] = {}
    for service, phrases in changes:
        groups.setdefault("; ".join(phrases), []).append(service)
    return [f"{', '.join(services)}: {phrases}" for phrases, services in groups.items()]


def with_summary(release: Release, changes: Sequence[tuple[str, Sequence[str]]]) -> Release:
    """Return a release with a summary of limited size."""
    lines = summary_lines(changes)
    kept = [_shortened(line) for line in lines[:LINES_MAX]]
    if len(lines) > LINES_MAX:
        kept.append(f"and {len(lines) - LINES_MAX} more changes")
    return replace(release, summary=tuple(kept))


def _shortened(text: str) -> str:
    return text if len(text) <= LINE_CHARS_MAX else f"{text[: LINE_CHARS_MAX - 3]}..."


def command_for_order(application: str, order: str) -> str:
    """Return the command that sets in which order an application's routed services are replaced."""
    return f"argosy app releases {application} --order {order}"


def about_unit(application: str, record: AppRecord, unit: str, reason: str) -> str:
    """Join a unit and a reason such as "it keeps exiting". The unit of a Compose service gets that service's name."""
    reason = joined(reason)  # It may quote an engine or a registry.
    release = record.releases[-1]
    reading = release.reading or record.reading_of(record.current)
    if not application or reading is None or reading.kind == "units":
        return f"{unit}: {reason}"
    service = ServiceNames(application, {}, recorded_in(record) | release.service_names).of(unit)
    if reason.startswith("it "):
        return f"{service} {reason.removeprefix('it ')}"
    return f"{service}: {reason}"
