"""Reads the last lines of the unit that has failed a release."""

from __future__ import annotations

from actors.operator.verbs.logs import LogRow, LogStream
from actors.operator.verbs.unit import LogsArguments
from argosy_core.rules.apps.records import LogSpan, Release
from argosy_core.rules.apps.releases.failure_logs import FAILURE_LOGS, FailureLog
from argosy_core.rules.container.kept import REPLACED
from argosy_core.rules.records import key_of

from ...call import Call
from ...state.clones import log_horizon
from ..unit.logs import name_services, show_logs


async def read_failure_log(call: Call, name: str, release: Release, lines: int) -> list[LogStream]:
    """Return the lines without the note about a new container, which follows from a crash loop and explains none."""
    streams = await _all_lines(call, name, release, lines)
    name_services(call.fleet, name, streams)
    for stream in streams:
        stream.lines = [line for line in stream.lines if not line.text.startswith(f"argosy: {REPLACED}")]
    return streams


async def _all_lines(call: Call, name: str, release: Release, lines: int) -> list[LogStream]:
    """Return the stored copy if there is one, and otherwise what the machines still have."""
    item = await call.read(lambda store: store.live.get(key_of(FAILURE_LOGS, name)), linearizable=False)
    kept = FailureLog.load(item.value) if item is not None else None
    if kept is not None and kept.began == release.began:
        return await _readable(call, kept)
    span = release.log_span or LogSpan(release.began, release.ended)
    wanted = LogsArguments(
        [release.culprit], lines=lines, since=span.since, until=span.until, earlier=True, side=span.side
    )
    streams = (await show_logs(call, wanted)).streams
    if span.is_running:  # The span may begin with the last words of the previous version.
        for stream in streams:
            stream.lines = [line for line in stream.lines if line.invocation == stream.lines[-1].invocation]
    return streams


async def _readable(call: Call, kept: FailureLog) -> list[LogStream]:
    """Return the lines that the caller could also read on their machines."""
    horizon = await log_horizon(call)
    streams = []
    for stream in kept.streams:
        lines = [LogRow(time, text, run) for time, text, run in stream.lines if time >= horizon(stream.unit)]
        streams.append(LogStream(stream.unit, stream.machine, stream.source, position="", lines=lines))
    return streams
