"""How a machine updates itself: one state at a time, with a reason, and at most one next step.

Pure: :func:`decide` is called repeatedly with the current facts, and has no state.  So an updater that
was restarted continues where it was.  Only the drain and the reboot happen under the reboot lock.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from ..records.updates import State


class Step(StrEnum):
    """What an updater can do, in the order of an update."""

    STAGE = "stage"  # download the image into the free slot
    ACQUIRE = "acquire"  # wait for the reboot lock
    LEAVE_QUEUE = "leave-queue"  # stop waiting for it
    REQUEST = "request"  # store or change the request to be drained; see ``requests.py``
    BEGIN = "begin"  # record what works
    DRAIN = "drain"
    AWAIT_IMAGES = "await-images"  # keep the lock from becoming overdue while other machines download or start units
    GIVE_UP = "give-up"  # end the drain, release the lock, and try again later
    TRANSFER = "transfer"  # of leadership
    REBOOT = "reboot"
    PROBE = "probe"  # find out whether that works again
    QUARANTINE = "quarantine"  # it does not, and there is no way back
    COMMIT = "commit"  # keep the version on trial
    ROLL_BACK = "roll-back"
    RETURN = "return"  # end the drain and release the lock
    # only in a turn; see ``turns.py``
    REPORT = "report"
    SEARCH = "search"
    INSTALL = "install"
    RESTART = "restart"  # what runs replaced files, and needs no reboot
    UNDRAIN = "undrain"
    FINISH = "finish"


#: Seconds beyond the drain limit after which an update is canceled because no other voter takes over leadership.
LEAD_S = 60.0


@dataclass(frozen=True, slots=True)
class Facts:
    """The current facts.  An empty reason means that nothing blocks the update."""

    now: float
    target: str = ""  # the version to install; without one, ``refused`` may say why
    refused: str = ""
    staged: bool = False  # whether it is verified in the free slot
    progress: str = ""  # of the download
    verifying: bool = False
    # why this machine may not reboot
    halted: str = ""
    permit: str = ""
    window: str = ""
    blocker: str = ""
    no_quorum: str = ""
    again_at: float = 0.0  # the next attempt after a drain that did not finish
    # the reboot lock
    token: int = 0  # of this machine's updater; 0 if it does not hold the lock
    lock: str = ""  # its position in the queue
    foreign: str = ""  # somebody else holds the lock for this machine, and must release it
    # the drain
    draining: bool = False
    drained_by_operator: bool = False  # the machine stays drained after the update
    left: tuple[str, ...] = ()  # units that are still here
    drained_for: float = 0.0
    drain_limit: float = 600.0
    leads: bool = False  # whether this machine's Raft peer is the leader
    # the trial of a new version
    trial: bool = False
    trial_for: float = 0.0
    trial_limit: float = 120.0
    unwell: str = ""
    well_for: float = 0.0
    commit_after: float = 10.0
    returning: bool = False  # the update is committed or rolled back, and still has its lock and drain
    # the images that other machines need for the drain
    awaited_image: str = ""  # which unit stays for its image
    has_pull_failed: bool = False
    last_pull_failure: str = ""  # why the last drain was called off, if an image was the cause
    # the leader's clearance
    work: str = ""  # the releases, restores, backups and jobs that a drain would interrupt
    awaited_service: str = ""  # it has left, and is not healthy on its new machine yet
    # the probes; see ``probes.py``
    lacks_baseline: bool = False
    probing: str = ""  # those that have yet to pass
    verdict: str = ""  # why they condemn the update
    has_stopped_units: bool = False  # no other machine has taken them, so they would be down during the probes
    is_queued: bool = False  # the updater itself is waiting for the lock
    is_rollback: bool = False  # the target is the previous system, by order of an administrator


@dataclass(frozen=True, slots=True)
class Decision:
    """The state with its reason, and the next step, if there is one."""

    state: State
    reason: str
    step: Step | None = None


def decide(facts: Facts) -> Decision:
    """The state of an updater and its next step, given the current facts."""
    if facts.trial:
        return _on_trial(facts)
    if facts.returning:
        return _settling(facts)
    is_draining = facts.draining and not facts.drained_by_operator
    if not facts.target:
        if facts.token or is_draining:
            return Decision(State.SETTLING, "there is no update any more", Step.RETURN)
        step = Step.LEAVE_QUEUE if facts.is_queued else None
        return Decision(State.REFUSED if facts.refused else State.IDLE, facts.refused or "up to date", step)
    if facts.token:
        return _locked(facts)
    if is_draining:
        return Decision(State.DRAINING, "called off: the lock was taken away", Step.RETURN)
    if not facts.staged:
        if facts.verifying:
            return Decision(State.VERIFYING, facts.progress)
        return Decision(State.DOWNLOADING, facts.progress or f"version {facts.target}", Step.STAGE)
    return _waiting(facts)


def _waiting(facts: Facts) -> Decision:
    """Before the lock: nothing may forbid the reboot."""
    again_s = facts.again_at - facts.now
    unfinished = facts.last_pull_failure or "the last drain did not finish"
    for state, reason in (
        (State.HALTED, facts.halted),
        (State.WAIT_PERMIT, facts.permit),
        (State.WAIT_WINDOW, facts.window),
        (State.WAIT_BLOCKER, facts.blocker),
        (State.WAIT_BLOCKER, f"waiting for {facts.work}" if facts.work else ""),
        (State.WAIT_BLOCKER, f"{unfinished}; trying again in {again_s:.0f} s" if again_s > 0 else ""),
        (State.WAIT_LOCK, facts.no_quorum),
    ):
        if reason:
            return Decision(state, reason, Step.LEAVE_QUEUE)
    if facts.foreign:
        return Decision(State.WAIT_LOCK, facts.foreign)
    return Decision(State.WAIT_LOCK, facts.lock or "asking for the lock", Step.ACQUIRE)


def _locked(facts: Facts) -> Decision:
    """Under the lock: everything is checked again, until the reboot."""
    off = facts.halted or facts.window or facts.blocker or facts.no_quorum
    if off or not facts.staged:
        return Decision(State.DRAINING, f"called off: {off or 'the image is gone'}", Step.GIVE_UP)
    if facts.work:
        return Decision(State.DRAINING, f"called off: it would interrupt {facts.work}", Step.GIVE_UP)
    if facts.lacks_baseline:
        return Decision(State.DRAINING, "recording what works", Step.BEGIN)
    if not facts.draining:
        return Decision(State.DRAINING, "moving units to other machines", Step.DRAIN)
    if facts.has_pull_failed:
        return Decision(State.DRAINING, f"called off: {facts.awaited_image}", Step.GIVE_UP)
    if facts.awaited_image:
        return Decision(State.DRAINING, facts.awaited_image, Step.AWAIT_IMAGES)
    if facts.awaited_service:
        reason = f"waiting for {facts.awaited_service} to become healthy on another machine"
        return Decision(State.DRAINING, reason, Step.AWAIT_IMAGES)
    units = ", ".join(facts.left[:5]) + (" and others" if len(facts.left) > 5 else "")
    if facts.left and facts.drained_for > facts.drain_limit:
        return Decision(
            State.DRAINING, f"called off: after {facts.drain_limit:g} s there are still {units}", Step.GIVE_UP
        )
    if facts.left:
        return Decision(State.DRAINING, f"waiting for {units}")
    if facts.leads and facts.drained_for > facts.drain_limit + LEAD_S:
        return Decision(State.DRAINING, "called off: no other voter takes leadership", Step.GIVE_UP)
    if facts.leads:
        return Decision(State.REBOOTING, "transferring leadership", Step.TRANSFER)
    return Decision(State.REBOOTING, f"into version {facts.target}", Step.REBOOT)


def _on_trial(facts: Facts) -> Decision:
    if facts.verdict:
        return Decision(State.TRIAL, facts.verdict, Step.ROLL_BACK)
    if facts.unwell:
        if facts.trial_for > facts.trial_limit:
            return Decision(State.TRIAL, f"not healthy after {facts.trial_limit:g} s: {facts.unwell}", Step.ROLL_BACK)
        return Decision(State.TRIAL, f"waiting: {facts.unwell}")
    if facts.probing:
        return Decision(State.TRIAL, f"probing: {facts.probing}", Step.PROBE)
    if facts.well_for < facts.commit_after:
        return Decision(State.TRIAL, f"healthy for {facts.well_for:.0f} of {facts.commit_after:g} s")
    return Decision(State.TRIAL, "healthy: keeping this version", Step.COMMIT)


def _settling(facts: Facts) -> Decision:
    """After the trial: the next machine may update once this one is healthy."""
    if facts.unwell:
        return Decision(State.SETTLING, f"keeping the lock until the machine is healthy: {facts.unwell}")
    if facts.probing:
        return probe_or_quarantine(facts)
    if facts.well_for < facts.commit_after:
        return Decision(State.SETTLING, f"healthy for {facts.well_for:.0f} of {facts.commit_after:g} s")
    return Decision(State.SETTLING, "releasing the lock", Step.RETURN)


def probe_or_quarantine(facts: Facts) -> Decision:
    """The next step while probes are pending on a system that cannot be rolled back."""
    if facts.verdict:
        return Decision(State.SETTLING, facts.verdict, Step.QUARANTINE)
    return Decision(State.SETTLING, f"probing: {facts.probing}", Step.PROBE)
