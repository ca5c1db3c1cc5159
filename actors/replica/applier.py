"""Applies committed entries to the store, and returns the results to those who wait for them.

A part of the Raft peer.
"""

from __future__ import annotations

from argosy_core.store import commands, entries
from argosy_core.store.raftlog import Entry, EntryKind
from argosy_core.store.store import Event, StoreError
from kernel.defects import report_if_defect

from .expiry import Expiry
from .proposals import STAMP, Proposals
from .reads import Reads
from .state import Replica
from .watches import Watches


class Applier:
    """Runs committed commands on the store, and passes their results and events on."""

    def __init__(self, replica: Replica, proposals: Proposals, reads: Reads, watches: Watches, expiry: Expiry) -> None:
        self._replica = replica
        self._proposals = proposals
        self._reads = reads
        self._watches = watches
        self._expiry = expiry

    def apply(self, committed: list[tuple[int, Entry]]) -> None:
        """Apply one or more entries in order; Raft, waiting reads and watches learn of them together.

        After an :class:`UnknownEntryError`, no further entry may be applied.
        """
        raft = self._replica.raft
        log = raft.log
        events: list[Event] = []
        for index, (term, kind, data) in committed:
            if kind == EntryKind.COMMAND:
                events += self._run(index, data)
            elif kind == EntryKind.CONFIG:
                raft.apply_config(data)
            elif kind == EntryKind.EMPTY:
                self._proposals.resend_older_than(term)
            log.applied = index  # answers report it
        raft.applied(log.applied)
        self._reads.reached(log.applied)
        self._replica.counters.proposals_applied += len(committed)
        if events:
            self._watches.notify(events)

    def _run(self, index: int, data: bytes) -> list[Event]:
        """Run one command; returns its events."""
        (now_ms,) = STAMP.unpack_from(data)
        fields = entries.read(index, data)
        command = fields[2:]
        result, events = self._replica.store.apply(now_ms, command)
        if type(result) is dict and commands.name_of(command) == commands.LEASE_GRANT and self._replica.leads:
            self._expiry.arm(commands.LeaseGrantView(command).lease)
        elif type(result) is StoreError:
            entries.check_refusal(index, fields)
            if result.code == "fault" and result.__cause__ is not None:
                report_if_defect(result.__cause__)
        self._proposals.applied(fields[0], fields[1], result)
        return events
