"""What changes of the records of machines mean; see ``units.py``."""

from __future__ import annotations

from collections.abc import Iterator

from ..records import AliveRecord, MachineRecord, Orders, UpdateStatus
from .rows import Level, Note


def of_lease(machine: str, now: AliveRecord | None, before: AliveRecord | None) -> Iterator[Note]:
    """A machine comes and goes."""
    if now is None:
        yield Note("lost", "the machine's lease has expired", Level.TROUBLE, machine=machine, cause="machine-lost")
    elif before is None:
        yield Note("ready", "the machine holds its lease", machine=machine)


def of_machine(machine: str, now: MachineRecord | None, before: MachineRecord | None) -> Iterator[Note]:
    """Its problems, such as a full disk, and their ends."""
    if now is None:
        return
    earlier = before.problems if before is not None else ()
    for text in earlier:
        if text not in now.problems:
            yield Note("resolved", f"resolved: {text}", machine=machine, cause=_summary(text))
    for text in now.problems:
        if text not in earlier:
            yield Note("problem", text, Level.TROUBLE, machine=machine, cause=_summary(text))
    if before is not None and now.argosy != before.argosy:
        yield Note("update", f"Argosy {before.argosy} becomes {now.argosy}", machine=machine)


def _summary(problem: str) -> str:
    """``disk-full`` for "disk full: ..."."""
    return "-".join(problem.partition(":")[0].split())


def of_orders(machine: str, now: Orders | None, before: Orders | None) -> Iterator[Note]:
    """What operators and its updater want of a machine."""
    now = now or Orders()
    before = before or Orders()
    if now.drain is not None and before.drain is None:
        text = "is to be drained" + (f": {now.drain.reason}" if now.drain.reason else "")
        yield Note("draining", text, machine=machine, reason=now.drain.reason)
    elif now.drain is None and before.drain is not None:
        yield Note("undrained", "is to be used again", machine=machine)
    if now.metadata != before.metadata:
        text = " ".join(f"{key}={value}" for key, value in sorted(now.metadata.items()))
        yield Note("metadata", f"metadata over its own: {text or 'none'}", machine=machine)
    if now.rebooting and not before.rebooting:
        yield Note("update", f"reboots into version {now.rebooting}", machine=machine)


def of_update(machine: str, now: UpdateStatus | None, before: UpdateStatus | None) -> Iterator[Note]:
    """The results of updates of the system."""
    for manifest, end in now.results.items() if now is not None else ():
        if before is None or before.results.get(manifest) != end:
            level = Level.TROUBLE if end.result == "failed" else Level.CHANGE
            yield Note(
                kind="update",
                text=f"update to {end.version}: {end.result}",
                level=level,
                unit="",
                machine=machine,
                reason=end.reason,
                cause=end.result,
            )
