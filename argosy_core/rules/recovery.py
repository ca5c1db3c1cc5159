"""How a supervisor resumes a run after a restart of its actor, or a restart or upgrade of the host process.

The shim of a unit outlives its supervisor and keeps :class:`Notes` for the next one.  From these
and from what the shim has seen, :func:`recover` brings a new :class:`~argosy_core.rules.service.Service` to
where the old one was, so that no command runs twice.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Self

import msgspec
from msgspec.structs import replace

from .records import Run as EndedRun
from .service import Service, seconds_of
from .service_types import Action, Exit, Kill, Sub

#: Ended runs that are remembered of a unit.
RUNS_KEPT = 5
#: The longest unit file that notes contain, in characters: they are saved with each change of the state.
CONTENT_CHARS_MAX = 64 * 1024
_ENDING = (Sub.STOP, Sub.STOP_WATCHDOG, Sub.STOP_SIGTERM, Sub.STOP_SIGKILL, Sub.STOP_POST, Sub.FINAL_SIGKILL)


class Stopping(msgspec.Struct, frozen=True, omit_defaults=True):
    """The unit is being stopped, or was: ExecStop= must not run again."""

    wanted: bool  # it ended by itself, so Restart= decides what follows
    result: str
    exit: tuple[int, int] | None = None  # code and signal
    cleaned: bool = False  # nor must ExecStopPost=


class Notes(msgspec.Struct, frozen=True, omit_defaults=True):
    """The notes of one run.  The previous release reads and writes them by their stored names."""

    hash: str = ""
    fence: int = 0
    run: int = msgspec.field(default=0, name="asked")
    invocation: str = ""
    ports: dict[str, int] = {}
    token_hash: str = ""
    credentials: str = ""  # the directory of the unit's secrets: the shim removes it if the host process is gone
    restarts: int = 0
    began: float = 0.0  # seconds since 1970; 0 once the run has ended
    runs: tuple[EndedRun, ...] = ()
    unknown_main: bool = False  # a forking service runs, and its main process could not be found
    exited: bool = False  # it did its work and counts as active (RemainAfterExit=)
    stopping: Stopping | None = None
    must_restart: bool = False  # it is stopped for a restart on request
    #: result, exit and time of a service that ended by itself and stays so
    finished: str = ""
    exit: tuple[int, int] | None = None
    ended_at: float = 0.0
    #: the sub-state, and when it was entered; empty in the notes of version 0.2.0
    sub: str = ""
    since: float = 0.0
    #: the file of a unit with traffic or storage: the run can be stopped properly even if its placement is gone
    content: str = ""
    mounts: tuple[tuple[str, str], ...] = ()  # the replicated volumes of its placement
    follows_storage: bool = False  # as in its placement
    was_healthy: bool = False  # of a container that heals: it has passed its health check in this run
    has_served: bool = False  # of a unit that may fail open: it has passed its check, perhaps before a crash
    host_name: str = ""  # as in its placement
    awaited: str = ""  # by the extra checks of a starting container; see ``container/start_checks.py``
    is_on_trial: bool = False  # it was started beside a previous run, on this machine or another
    open_ports: tuple[int, ...] | None = None  # of a container, once they have been looked at
    #: Whether a start that may migrate is waiting to be ready, and whether one has been. Both outlast restarts.
    is_unproven: bool = False
    was_ready: bool = False
    #: Until when such a start counts as being at work, in seconds since 1970. It outlasts restarts, too.
    at_work_until: float = 0.0
    #: The same for work that is probably a worker's jobs.
    may_backfill_until: float = 0.0
    #: When the first container that has worked on data began, and the restarts before it.
    work_began: float = 0.0
    restarts_before_work: int = 0
    #: The start of this run is over, so none of its work counts as a migration any more.
    is_settled: bool = False

    @property
    def start(self) -> tuple[str, int, int]:
        """Identifies a start of the unit: its content, fence and run."""
        return self.hash, self.fence, self.run

    @classmethod
    def load(cls, kept: Mapping[str, Any]) -> Self:
        """Parse the notes that a shim kept; returns empty notes if they are invalid."""
        try:
            return msgspec.convert(kept, cls)
        except msgspec.ValidationError:
            return cls()

    def dump(self) -> dict[str, Any]:
        """The form in which a shim keeps them: plain JSON."""
        kept: dict[str, Any] = msgspec.json.decode(msgspec.json.encode(self))
        return kept

    def restarted(self, restarts: int, invocation: str, token_hash: str, now: float) -> Notes:
        """The notes of an automatic restart."""
        return replace(
            self,
            restarts=restarts,
            invocation=invocation,
            token_hash=token_hash,
            began=now,
            stopping=None,
            unknown_main=False,
            exited=False,
            must_restart=False,
            was_healthy=False,
            awaited="",
            open_ports=None,
        )

    def entered(self, sub: Sub) -> float:
        """When a unit that is found in a sub-state entered it, in seconds since 1970; 0 if that is unknown."""
        if self.sub == sub.value:
            return self.since
        if sub in (Sub.RUNNING, Sub.EXITED):  # it came up without a supervisor, or these are older notes
            return self.since or self.began
        if self.finished:
            return self.ended_at
        is_over = sub in (Sub.DEAD, Sub.AUTO_RESTART) and not self.began
        return self.runs[-1].ended if is_over and self.runs else 0.0

    def followed(self, service: Service, since: float) -> Notes:
        """The notes after a change of the service; ``since``: when it entered its sub-state, in seconds since 1970."""
        if not self.invocation:
            return self
        notes = replace(self, sub=service.sub.value, since=since, must_restart=service.must_restart)
        stopping = self.stopping
        how = service.last_exit
        ended = (how.code, how.signal) if how is not None else None
        if service.sub is Sub.EXITED:
            notes = replace(notes, exited=True)
        if service.is_idle and service.wanted:  # only somebody else starts it again
            notes = replace(notes, finished=service.result, exit=ended, ended_at=since)
        is_over = service.is_idle or service.sub is Sub.AUTO_RESTART
        if service.sub in _ENDING and stopping is None:
            notes = replace(notes, stopping=Stopping(service.wanted, service.result))
        elif is_over and stopping is not None and not stopping.cleaned:
            notes = replace(notes, stopping=Stopping(service.wanted, service.result, ended, cleaned=True))
        if is_over and self.began:
            run = EndedRun(self.began, round(since, 3), service.result, str(how) if how is not None else "")
            notes = replace(notes, began=0.0, runs=(*self.runs, run)[-RUNS_KEPT:])
        return notes


@dataclass(frozen=True, slots=True)
class End:
    """How a command ended; ``fenced``: because the machine's lease ran out."""

    exit: Exit
    fenced: bool


@dataclass(frozen=True, slots=True)
class Found:
    """What a shim has seen of the current run."""

    main: int  # process id of the main process; 0 if it does not run
    steps: tuple[str, ...]  # other commands that run
    empty: bool  # whether no process is left
    ends: Mapping[str, End]  # of the commands that ended, by step; ``main`` is the main process
    said: Mapping[str, str]  # by the service, in messages of sd_notify(3)


def is_start(step: str) -> bool:
    """Whether a command belongs to the start of a unit."""
    return step.startswith(("condition.", "start-pre.", "start."))


def recover(service: Service, notes: Notes, found: Found) -> list[Action]:
    """Bring a new service to where the run is; returns the actions to take, in order."""
    spec = service.spec
    main_end = found.ends.get("main")
    service.restarts = notes.restarts
    service.must_restart = notes.must_restart
    service.status = found.said.get("STATUS", "")
    if notes.finished:
        return service.settled(notes.finished, _exit(notes.exit))
    if notes.stopping is not None:
        return _recover_stop(service, notes.stopping, found)
    # A container has no shim that remembers its readiness, so only the notes show that its start is over.
    has_started = spec.container is not None and notes.sub in (Sub.RUNNING.value, Sub.RELOAD.value)
    if found.main and spec.notifies and not has_started and found.said.get("READY") != "1":
        return service.resume_main()
    if found.main or (notes.unknown_main and not found.empty):
        service.watchdog_sec = seconds_of(found.said.get("WATCHDOG_USEC", "")) or spec.watchdog_sec
        return service.adopt(True, known=bool(found.main))
    if notes.exited and spec.remain_after_exit:
        return service.adopt(False)
    if main_end is not None and not main_end.fenced:
        return [*service.adopt(True), *service.ended("", True, main_end.exit, left=not found.empty)]
    running = [step for step in found.steps if is_start(step)]
    if running:
        return service.resume(running[0])
    ended = [step for step in found.ends if is_start(step)]
    if ended and main_end is None and not found.ends[ended[-1]].fenced:
        return [*service.resume(ended[-1]), *service.ended(ended[-1], False, found.ends[ended[-1]].exit)]
    return [] if found.empty else [Kill(9, True)]


def _recover_stop(service: Service, stopping: Stopping, found: Found) -> list[Action]:
    how = _exit(stopping.exit) or _last_exit(found, service.spec.type == "oneshot")
    if not found.empty:
        service.last_exit = how
        if step := next(filter(_is_clean_up, found.steps), ""):
            return service.resume_clean_up(stopping.wanted, stopping.result, step)
        return service.resume_stop(stopping.wanted, stopping.result, bool(found.main))
    if not stopping.wanted:
        return []  # it was stopped on request, and stays so
    cleaned = stopping.cleaned or any(map(_is_clean_up, found.ends))
    return service.resume_stopped(stopping.result, how, cleaned)


def _last_exit(found: Found, is_oneshot: bool) -> Exit | None:
    """Return how the main process has ended, or a job's last ``ExecStart=``.  Without it, no run counts as over."""
    ends = [end for step, end in found.ends.items() if step == "main" or (is_oneshot and step.startswith("start."))]
    return ends[-1].exit if ends else None


def _is_clean_up(step: str) -> bool:
    return step.startswith("stop-post.")


def _exit(kept: tuple[int, int] | None) -> Exit | None:
    return Exit(*kept) if kept is not None else None
