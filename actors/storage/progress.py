"""The part of the mounter that finds out whether the mounted volumes still complete synced writes."""

from __future__ import annotations

from contextlib import suppress

from kernel.ports.replicated import StorageError, Stored

from .link import POLL_S, Link

#: Seconds that each volume has for its write.
WRITE_S = 5.0


class Progress:
    """Each volume has a client of its own, which may work while the probes' connection does not."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self._has_written: dict[Stored, bool] = {}  # in the last trial
        self._is_trying = False

    def can_write(self, volume: Stored) -> bool:
        """Return whether a volume has completed its write in the last trial."""
        return self._has_written.get(volume, False)

    def begin_trial(self) -> None:
        """Write to all mounted volumes at once, unless a trial is under way."""
        if not self._is_trying:
            self._is_trying = True
            self._link.actor.start_task(self._try())

    async def has_passed(self) -> bool:
        """Wait for the trial, and return whether some volumes are mounted, and all have completed their writes."""
        while self._is_trying:
            await self._link.actor.sleep(POLL_S)
        return bool(self._has_written) and all(self._has_written.values())

    async def is_writing(self) -> bool:
        """Run a trial, and return whether it has passed."""
        self.begin_trial()
        return await self.has_passed()

    async def _try(self) -> None:
        link = self._link
        volumes: list[Stored] = []
        with suppress(StorageError, OSError):
            attached = await link.call(link.port.attachments)
            volumes = [one.volume for one in attached if one.is_mounted and not one.volume.snapshot]
        outcomes: dict[Stored, bool] = {}
        for volume in volumes:
            link.actor.start_task(self._write(volume, outcomes))
        while len(outcomes) < len(volumes):
            await link.actor.sleep(POLL_S)
        self._has_written = outcomes
        self._is_trying = False

    async def _write(self, volume: Stored, outcomes: dict[Stored, bool]) -> None:
        try:
            await self._link.call(self._link.port.try_write, volume, WRITE_S)
        except StorageError:
            outcomes[volume] = False
        else:
            outcomes[volume] = True
