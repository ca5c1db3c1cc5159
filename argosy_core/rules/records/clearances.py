"""What a machine's updater and the leader tell each other about a drain for a reboot or an update."""

from __future__ import annotations

from .base import Record


class DrainRequest(Record, frozen=True, omit_defaults=True):
    """An updater asks whether its machine can be drained. Times are in seconds since 1970."""

    since: float
    #: The number of its round, or else the channel and the version of its system release.
    round: int = 0
    channel: str = ""
    version: str = ""
    #: A person has ordered the reboot, so it waits for no jobs or releases.
    is_ordered: bool = False
    #: Something else, such as a closed window, forbids the reboot, so no job waits for it.
    is_suspended: bool = False
    #: The work that it was waiting for when a window ended.
    missed_window_for: str = ""

    @property
    def update(self) -> str:
        """The name under which the scheduler knows the machines that are through with this update."""
        return update_name(self.round, self.version)

    @property
    def waits_for_work(self) -> bool:
        """Whether running work holds the machine up, and new jobs make way for it."""
        return not self.is_ordered and not self.is_suspended


def update_name(round_number: int = 0, version: str = "") -> str:
    """Return the name of a round, or else that of a system release."""
    return f"round {round_number}" if round_number else f"version {version}"


class Doubt(Record, frozen=True, omit_defaults=True):
    """A service has been taken back, and it is not known yet whether the update is to blame."""

    file_hash: str
    #: Where and how it has failed. It is empty if the service has only been taken back with others.
    reason: str = ""
    #: The updated machines among those on which it has failed.
    suspects: tuple[str, ...] = ()
    #: Its old instance was never stopped.
    still_runs: bool = False
    #: The unchanged machine to which the next drain sends it.
    witness: str = ""
    #: It works where it is, and not on an unchanged machine.
    is_stuck: bool = False

    @property
    def is_returning(self) -> bool:
        """Whether it has yet to be judged on its old machine."""
        return not self.witness and not self.is_stuck


class Clearance(Record, frozen=True, omit_defaults=True):
    """The leader's answer to a :class:`DrainRequest`. It outlasts the request while services are tested or return."""

    request: DrainRequest
    #: The work that the drain would interrupt.
    work: str = ""
    #: ``Drain.since`` of the drain whose services are listed.
    drain_since: float = 0.0
    #: The services that have yet to become healthy on another machine, each with the hash of its file.
    services: dict[str, str] = {}
    #: The first of them that has left already.
    awaited: str = ""
    #: The services that have become healthy elsewhere.
    passed: tuple[str, ...] = ()
    #: The services that return because one of them has failed, and when they are free to run anywhere again.
    recalled: tuple[str, ...] = ()
    recalled_until: float = 0.0
    doubts: dict[str, Doubt] = {}

    @property
    def is_taking_back(self) -> bool:
        """Whether services are returning, so that no drain may begin."""
        return bool(self.recalled) or any(doubt.is_returning for doubt in self.doubts.values())

    @property
    def witnesses(self) -> dict[str, str]:
        """The machine on which each service in doubt is tried next."""
        return {unit: doubt.witness for unit, doubt in self.doubts.items() if doubt.witness}
