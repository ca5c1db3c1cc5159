"""Which release this machine installs next: trust in signing keys, the rollout of its channel, and the path to it."""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from argosy_core.rules.records import RELEASES, ROLLOUTS_OF_RELEASES, TRUST, ReleaseRollout, key_of
from argosy_core.rules.updates import release
from argosy_core.rules.updates.release import ReleaseError, Statement, Trust
from argosy_core.store import locks
from argosy_core.store.store import Item
from kernel.ports.boot_record import BadImage

logger = logging.getLogger("argosy.updater")

#: Keys of a machine's metadata, with their defaults: the channel that it follows, and its group of the reboot lock.
CHANNEL_KEY = "update-channel"
GROUP_KEY = "reboot-group"
CHANNEL = "stable"
GROUP = "default"
#: The size of the cache of verified signatures, in releases.
VERIFIED_MAX = 200


def trust_key(version: int) -> bytes:
    """The key of one version of the trusted keys, for machines that were off when it was published."""
    return TRUST + b"/%08d" % version


def release_key(channel: str, sequence: int) -> bytes:
    """The key of a release."""
    return key_of(RELEASES, channel, f"{sequence:016d}")


def sequence_in(key: bytes) -> int:
    """The sequence in the key of a release."""
    return int(key.rpartition(b"/")[2])


@dataclass(frozen=True, slots=True)
class Subscription:
    """The channel and the lock group in a machine's metadata, and the error if a name is invalid."""

    channel: str
    group: str
    problem: str = ""

    @classmethod
    def of(cls, metadata: Mapping[str, str]) -> Subscription:
        """Read a machine's metadata."""
        channel = metadata.get(CHANNEL_KEY) or CHANNEL
        group = metadata.get(GROUP_KEY) or GROUP
        try:
            locks.check_group(group)
        except locks.LockError as error:
            return cls(channel, group, f"metadata {GROUP_KEY}: {error}")
        if not release.is_channel(channel):
            return cls(channel, group, f"metadata {CHANNEL_KEY}: {channel!r} is not a channel:  {release.CHANNEL_FORM}")
        return cls(channel, group)


@dataclass(frozen=True, slots=True)
class Target:
    """The release to install next; without one, the reason if the machine refuses the rollout."""

    release: Statement | None = None
    refused: str = ""


class Releases:
    """The published releases, as far as this machine trusts their signatures."""

    def __init__(self, product: str, items: Callable[[bytes], Mapping[bytes, Item]]) -> None:
        """``items``: what is stored below a prefix."""
        self._product = product
        self._items = items
        self._trusted: Trust | None = None
        self._problem = ""  # why the keys that were trusted are lost
        self._followed = 0  # the revision of the published keys that was examined last
        self._verified: dict[tuple[bytes, int], Statement | ReleaseError] = {}

    def load_keys(self, kept: bytes | None) -> None:
        """Trust the keys that this machine saved.  If they are damaged, it trusts none."""
        self._trusted = None
        self._problem = ""
        self._followed = 0
        self._verified.clear()
        try:
            self._trusted = release.trust(json.loads(kept)) if kept is not None else None
        except ValueError as error:
            self._problem = f"slots/trust.json is damaged ({error}); remove it to trust the keys that are published now"

    def follow_keys(self) -> Trust | None:
        """Trust the published keys: the first ones as they are, later ones if those before signed them.

        Returns the keys that this machine has to save, if they changed.
        """
        item = self._items(TRUST).get(TRUST)
        if item is None or self._problem or item.mod == self._followed:
            return None
        self._followed = item.mod
        try:
            published = release.trust(release.envelope(json.loads(item.value)).signed)
            trusted = self._trusted or published
            while trusted.version < published.version:
                step = self._items(TRUST).get(trust_key(trusted.version + 1), item)
                trusted = release.rotate(trusted, release.envelope(json.loads(step.value)))
        except ReleaseError as error:
            logger.error("the published keys are not accepted: %s", error)
            return None
        if trusted == self._trusted:
            return None
        self._trusted = trusted
        self._verified.clear()
        return trusted

    def rollout(self, channel: str) -> ReleaseRollout | None:
        """The rollout of a channel, which names the release to install."""
        item = self._items(ROLLOUTS_OF_RELEASES).get(key_of(ROLLOUTS_OF_RELEASES, channel))
        return ReleaseRollout.load(item.value) if item is not None else None

    def manifests(self) -> list[str]:
        """The images of all published releases."""
        return [release.envelope(json.loads(item.value)).signed["manifest"] for item in self._items(RELEASES).values()]

    def target(self, channel: str, installed: int, bad: Mapping[str, BadImage], now: float) -> Target:
        """The newest release up to the rollout's that can be installed in one step: a floor is never skipped.

        ``installed``: the sequence that is running; ``bad``: images that failed on this machine.
        """
        rollout = self.rollout(channel)
        if rollout is None or self._problem:
            return Target(refused=self._problem if rollout is not None else "")
        prefix = key_of(RELEASES, channel, "")
        for key, item in sorted(self._items(RELEASES).items(), reverse=True):
            if not key.startswith(prefix) or sequence_in(key) > rollout.sequence:
                continue
            try:
                statement = self._verify(key, item)
                release.check_statement(statement, self._product, installed, now)
            except ReleaseError as error:
                if error.code == "floor":
                    continue  # an earlier release leads to it
                return Target(refused="" if error.code == "downgrade" else f"{error.code}: {error}")
            if statement.sequence <= installed:
                return Target()
            if statement.manifest in bad:
                return Target(
                    refused=f"version {statement.version} did not work here: {bad[statement.manifest].reason}"
                )
            return Target(statement)
        return Target(refused=f"no published release leads from here to version {rollout.version}")

    def _verify(self, key: bytes, item: Item) -> Statement:
        known = self._verified.get((key, item.mod))
        if known is None:
            try:
                known = release.verified(release.envelope(json.loads(item.value)), self._trusted)
            except ReleaseError as error:
                known = error
            if len(self._verified) >= VERIFIED_MAX:
                self._verified.clear()
            self._verified[key, item.mod] = known
        if isinstance(known, ReleaseError):
            raise known
        return known
