"""What a machine records about each unit's container: labels in the engine, and a file in the unit's folder."""

from __future__ import annotations

import math
import signal
import time
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import msgspec

from argosy_core.rules.records.sides import name_on_side, unit_of
from argosy_core.rules.service import Exit
from argosy_core.rules.workloads import Ended
from kernel.util.atomic_file import write_atomically

from ..container_guard import RECORD_FILE, FirstProcess, stop_signal_number
from ..images.port import HostImages
from ..machine.memory_kills import KERNEL_LOG
from ..machine.processes import is_same_process
from ..storage_watch import STORAGE_LABEL, followed
from ..units.labels import DIRECTORY_VARIABLE, folder_name
from .bridge import MachineBridge
from .engine.calls import EngineCalls
from .engine.client import ADDRESS, INVOCATION, STEP, ContainerState
from .engine.log import LogStart
from .fence import ContainerFence
from .mounts.secrets import ContainerSecrets
from .store_listeners import StoreListeners

CLUSTER = "argosy.cluster"
MACHINE = "argosy.machine"
UNIT = "argosy.unit"
#: The side of its unit; see ``argosy_core/rules/records/sides.py``.  Containers from before 0.9.0 have none.
SIDE = "argosy.side"
GENERATION = "argosy.generation"
FENCED = "argosy.fenced"
#: The unit of the pod that a container is in.
POD = "argosy.pod"
#: On a container that is sealed or has the store: the id of the holder of its network namespace, if it has its own.
SEAL = "argosy.seal"
#: On a holder: the unit.
HOLDS = "argosy.holds"
#: On a container that has the store on its loopback. It is never sealed.
STORE = "argosy.store"
#: The end of a container that somebody else removed.
REMOVED = Exit(signal=signal.SIGKILL)
#: Ends the name of a container while the one on its unit's other side has the usual name.
OVERLAP_SUFFIX = ".overlap"


def owner_of(container: ContainerState) -> str:
    """Return the local name of the unit that a container runs, or an empty string if it runs none."""
    unit = container.labels.get(UNIT, "")
    return name_on_side(unit, 1) if unit and container.labels.get(SIDE) == "1" else unit


@dataclass(frozen=True, slots=True)
class ContainerContext:
    """What all containers of a machine share."""

    calls: EngineCalls
    fence: ContainerFence
    secrets: ContainerSecrets
    base: Path  # the machine's directory
    labels: dict[str, str]
    prefix: str  # of names
    boot_id: str
    bridge: MachineBridge
    images: HostImages
    store_listeners: StoreListeners | None = None

    def folder(self, unit: str) -> Path:
        """Where the record and the log of a unit are."""
        return self.base / "units" / folder_name(unit)

    @property
    def variables(self) -> dict[str, str]:
        """Variables that identify the machine's processes when the machine is switched off."""
        return {DIRECTORY_VARIABLE: str(self.base)}

    def containers_of(self, unit: str) -> list[ContainerState]:
        """Return the containers of one side of a unit, including those that have ended.  This blocks."""
        found = self.calls.engine.labelled({**self.labels, UNIT: unit_of(unit)})
        return [container for container in found if owner_of(container) == unit]

    def name_of(self, unit: str) -> str:
        """The name of a unit's container, in which fewer characters are allowed than in a unit's."""
        stem = unit.removesuffix(".service").removesuffix(".container")
        return self.prefix + stem.replace("@", ".at.").replace(":", ".colon.").replace("\\", ".x5c.")


class RunningContainer(msgspec.Struct, frozen=True):
    """A container that was started, and its first process; suffices to supervise it without the engine."""

    id: str
    pid: int
    start: str  # the kernel's start time of the process; empty if it runs on another machine
    boot_id: str
    step: str
    invocation: str
    stop_signal: str
    fenced: bool = True
    address: str = ""
    exposed: tuple[int, ...] = ()
    follows: str = ""  # its ``STORAGE_LABEL``
    seal: str | None = None  # its label ``SEAL``
    has_store: bool = False

    def state(self, labels: dict[str, str]) -> ContainerState:
        """What the engine would say of it while it runs.  ``labels``: those of its unit."""
        labels = {**labels, INVOCATION: self.invocation, STEP: self.step, ADDRESS: self.address}
        labels |= {STORAGE_LABEL: self.follows} if self.follows else {}
        labels |= {SEAL: self.seal} if self.seal is not None else {}
        labels |= {STORE: "true"} if self.has_store else {}
        return ContainerState(
            id=self.id,
            name="",
            labels=labels,
            running=True,
            started=True,
            pid=self.pid,
            code=0,
            oom=False,
            health="",
            health_detail="",
            stop_signal=self.stop_signal,
            exposed=self.exposed,
        )

    @property
    def is_alive(self) -> bool:
        """Whether the process is known to run."""
        return is_same_process(self.pid, self.start)

    @property
    def is_gone(self) -> bool:
        """Whether the process is known to have ended."""
        return bool(self.start) and not self.is_alive

    @property
    def process(self) -> FirstProcess:
        """Its first process, as the fence sees it."""
        return FirstProcess(self.pid, self.start, stop_signal_number(self.stop_signal), followed(self.follows))

    def kill(self, number: int) -> bool:
        """Signal the process itself, as the engine would; returns whether that was possible."""
        process = self.process
        return process.kill(process.stop_signal if number == signal.SIGTERM else number)


class Reuse(msgspec.Struct, frozen=True):
    """The last start of a kept container. The engine's labels and times still describe the runs before it."""

    id: str
    #: The run that the container was started for, and the one in its label.
    invocation: str
    first_invocation: str
    #: When the container had last been started before, and when this start was requested, in seconds since 1970.
    started_before: float
    requested: float
    #: When the guard had last signalled the container before, if ever.
    signalled_before: float | None = None


class ContainerRecord(msgspec.Struct):
    """The file in a unit's folder: what the next host process must know, and the engine does not."""

    notes: dict[str, Any] = msgspec.field(name="meta", default_factory=dict)
    ends: dict[str, Ended] = {}
    running: RunningContainer | None = None
    log: LogStart | None = None
    reuse: Reuse | None = None

    @classmethod
    def read(cls, folder: Path) -> ContainerRecord:
        """The record of a unit; a damaged one is ignored, because the labels identify its container as well."""
        folder.mkdir(parents=True, exist_ok=True)
        try:
            record = msgspec.json.decode((folder / RECORD_FILE).read_bytes(), type=cls)
        except OSError, ValueError:
            return cls()
        if record.reuse is not None and record.invocation == record.reuse.first_invocation:
            record.notes["invocation"] = record.reuse.invocation
        return record

    def in_boot(self, boot_id: str) -> ContainerRecord:
        """The record without a run that a reboot has cut short: its unit starts anew, whatever its Restart= says."""
        running = self.running
        was_cut_short = running is not None and bool(running.start) and running.boot_id != boot_id
        return ContainerRecord() if was_cut_short else self

    def save(self, folder: Path) -> None:
        """Replace the file; a full disk or a folder that was removed does not stop the unit.

        The stored notes name the run as its container's label does, which is how every version finds the container.
        """
        stored = self
        if self.reuse is not None and self.invocation == self.reuse.invocation:
            stored = msgspec.structs.replace(self, notes=self.notes | {"invocation": self.reuse.first_invocation})
        try:
            write_atomically(folder / RECORD_FILE, msgspec.json.encode(stored), mode=0o600)
        except OSError:
            pass

    @property
    def invocation(self) -> str:
        """The run of the unit."""
        return str(self.notes.get("invocation", ""))

    @property
    def content_hash(self) -> str:
        """The hash of the run's unit file."""
        return str(self.notes.get("hash", ""))

    @property
    def fence(self) -> int:
        """The fence number of the run's placement."""
        return int(self.notes.get("fence", 0))

    def reuse_of(self, container: str) -> Reuse | None:
        """Return the last start of a container, unless that was its first."""
        return self.reuse if self.reuse is not None and self.reuse.id == container else None

    def as_last_run(self, container: ContainerState) -> ContainerState:
        """Return the state of a container as if it had been created for the last run that has used it."""
        reuse = self.reuse_of(container.id)
        if reuse is None:
            return container
        has_started = container.running or container.started_at != reuse.started_before
        return replace(container, labels=container.labels | {INVOCATION: reuse.invocation}, started=has_started)

    def output_since(self, container: str) -> float:
        """Return the time before which a container's output is that of earlier runs, in seconds since 1970."""
        reuse = self.reuse_of(container)
        return reuse.requested if reuse is not None else 0.0

    def note_end(self, container: ContainerState | RunningContainer, end: Exit, fenced: bool) -> Ended:
        """Record how the container of this run ended; returns the event."""
        pid = container.pid or (self.running.pid if self.running is not None else 0)
        reuse = self.reuse_of(container.id)
        age_s = time.time() - reuse.requested if reuse is not None else math.inf
        oom = end.oom or (end.signal == signal.SIGKILL and KERNEL_LOG.was_killed(pid, container.id, age_s))
        event = Ended(container.step, True, end.code, end.signal, oom=oom, fenced=fenced)
        self.ends["main"] = event
        self.running = None
        return event
