"""The record of the commands that systemd runs for a unit, and the interpretation of their properties."""

from __future__ import annotations

import signal
from pathlib import Path
from typing import Any

import msgspec

from argosy_core.rules.workloads import Ended

from ..machine.memory_kills import KERNEL_LOG

#: Properties of a service, as systemd reports them.
Properties = dict[str, Any]
#: Prefix of steps that are sessions of operators, not part of the service.
SESSION = "exec."
#: Exit status of a command that systemd could not start at all, as for a program that is missing.
NOT_STARTED = 203
#: ``si_code`` of waitid(2) in a service's properties.
_EXITED = 1
_KILLED = 2
_DUMPED = 3
#: Exit statuses that systemd itself gives a process that it could not set up (systemd.exec(5)), and why.
_SETUP_FAILED = range(200, 246)
_MISSING = "No such file or directory, or no access to it"
_DIRECTORY = "one of its directories is a link or a file, or cannot be created"
_REASONS = {
    200: f"WorkingDirectory=: {_MISSING}",
    203: "no such program (No such file or directory), or it may not be run",
    208: f"StandardInput=: {_MISSING}",
    209: f"StandardOutput=: {_MISSING}",
    216: "no such group",
    217: "no such user",
    222: f"StandardError=: {_MISSING}",
    226: "its view of the file system cannot be set up (ProtectSystem=, BindPaths= and others)",
    228: "SystemCallFilter= cannot be set up",
    233: _DIRECTORY,
    238: _DIRECTORY,
    239: _DIRECTORY,
    240: _DIRECTORY,
    241: _DIRECTORY,
    243: "its credentials cannot be read (LoadCredential= and others)",
}


class CommandRecord(msgspec.Struct):
    """A command of the unit, as a systemd service."""

    step: str
    main: bool
    asked: int  # microseconds of the monotonic clock: what started before is another run
    pid: int = 0
    up: bool = False  # its start was reported, and its end was not
    ended: bool = False  # its end was noted
    forks: bool = False
    access: str = "none"  # whose messages count (NotifyAccess=)

    @property
    def is_forking(self) -> bool:
        """Whether it becomes a daemon, whose main process is not known yet."""
        return self.forks and not self.main

    @property
    def is_session(self) -> bool:
        """Whether an operator runs it."""
        return self.step.startswith(SESSION)

    def owns(self, found: Properties) -> bool:
        """Whether these properties are about this start, and not about an earlier one."""
        return int(found.get("ExecMainStartTimestampMonotonic", 0)) >= self.asked

    def running(self, found: Properties) -> int:
        """The process that runs; 0 if there is none."""
        if self.is_forking:
            return int(found.get("ControlPID", 0))
        return int(found.get("MainPID", 0)) if self.owns(found) and not found.get("ExecMainCode") else 0

    def has_forked(self, found: Properties) -> bool:
        """Whether the first process of this start of a daemon has ended."""
        exits = [exited for *_, exited, _pid, _code, _status in found["ExecStart"]]
        return any(exited >= self.asked for exited in exits)

    def end(self, code: int, status: int) -> Ended:
        """The event for its exit, from ``si_code`` and ``si_status`` of waitid(2)."""
        is_exit = code == _EXITED
        number = 0 if is_exit else status
        return Ended(self.step, self.main, status if is_exit else 0, number, dumped=code == _DUMPED)

    def main_end(self, found: Properties) -> Ended:
        """The event for its exit.  systemd forgets a stopped service, which does not prove that a job is done."""
        if self.is_forking:
            return self.end(_EXITED, 0)
        if not self.owns(found):
            return self.end(_KILLED, signal.SIGTERM)
        event = self.end(found["ExecMainCode"], found["ExecMainStatus"])
        pid = int(found.get("ExecMainPID", 0))
        oom = found.get("Result") == "oom-kill" or (event.signal == signal.SIGKILL and KERNEL_LOG.was_killed(pid))
        return msgspec.structs.replace(event, oom=oom)


def setup_problem(code: int, status: int) -> str:
    """Why systemd could not set up a process that exited with this status; empty if its program ran."""
    if code != _EXITED or status not in _SETUP_FAILED:
        return ""
    return _REASONS.get(status, f"exit status {status} of systemd.exec(5)")


class UnitRecord(msgspec.Struct):
    """What the next host process must know of a unit."""

    boot_id: str
    notes: dict[str, Any] = {}
    ends: dict[str, Ended] = {}
    parts: dict[str, CommandRecord] = {}  # by systemd's name
    fenced: bool = False
    said: dict[str, str] = {}  # by the service, in messages of sd_notify(3)

    def note_end(self, part: CommandRecord, event: Ended) -> None:
        """Record how a command of this run ended."""
        part.ended = True
        if not part.is_session:
            self.ends["main" if part.main else part.step] = event


def read_record(folder: Path, boot_id: str) -> UnitRecord:
    """The record of an earlier host process; an empty one if the machine was switched off since."""
    try:
        record = msgspec.json.decode((folder / "systemd.json").read_bytes(), type=UnitRecord)
    except OSError, msgspec.DecodeError:
        return UnitRecord(boot_id)
    return record if record.boot_id == boot_id else UnitRecord(boot_id)
