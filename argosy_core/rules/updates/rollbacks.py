"""Why a machine must not return to the system in its other slot.  Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from kernel.ports.boot_record import BootRecord
from kernel.ports.slot_contents import SlotComparison

from ..version import NAMED_MAX
from ..window import refusal_to_install
from .newer_settings import listed


def why_no_previous(record: BootRecord, running: str, has_installed_slot: bool) -> str:
    """Return why the other slot has no earlier system that works, or an empty string.

    With ``has_installed_slot``, a slot that no release was written to has the system of the machine's installation.
    """
    present = record.image(running)
    other = record.image(record.other)
    if record.is_updating:
        return "it is in the middle of an update; see 'argosy release status'"
    if not present.manifest:
        return "it runs the system that it was installed with"
    if not other.state and not has_installed_slot:
        return "its other slot is empty, because it has installed only one release"
    if other.state and not other.is_whole:
        return f"version {other.version} in its other slot is incomplete"
    if other.manifest in record.bad:
        return f"version {other.version} in its other slot did not work: {record.bad[other.manifest].reason}"
    if record.last is not None and record.last.result == "failed" and not record.last.manifest:
        return f"the system in its other slot did not work: {record.last.reason}"
    if other.sequence >= present.sequence:
        return f"the newer version {other.version} has replaced the previous system in its other slot"
    return ""


def objections(slots: SlotComparison, *, is_member: bool, is_forced: bool) -> Iterator[str]:
    """Yield why the previous system would not read, or would hide, the data on a machine's disk."""
    present = slots.running
    previous = slots.other
    if not previous.argosy:
        yield "its previous system does not state its version of Argosy"
    elif gap := refusal_to_install(previous.argosy, {"its present system": present.argosy}):
        yield gap
    if is_member and previous.ceph < present.ceph:
        yield (
            f"Ceph {present.ceph} may have rewritten its copies of the storage, which Ceph {previous.ceph} "
            f"cannot read; roll out a corrected release with Ceph {present.ceph} instead"
        )
    if is_forced:
        return
    if previous.docker < present.docker:
        yield (
            f"Docker {previous.docker} may not read the images and containers of Docker {present.docker}; "
            "make backups, and accept that with --force"
        )
    if slots.hidden_files:
        yield (
            f"its previous system would hide files such as {', '.join(slots.hidden_files)}, and keep new ones "
            "there in memory; move them below /var, or accept that with --force"
        )


def about_unreadable(settings: Sequence[str], limit: int = NAMED_MAX) -> str:
    """Return what to say of a version that cannot read these settings of units."""
    remedy = "it without that setting" if len(settings) == 1 else "them without those settings"
    return f"cannot read {listed(settings, limit)}; deploy {remedy}"
