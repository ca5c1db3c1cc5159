"""A simulated etcd: one store that fails only on a test's request, reached over unreliable connections."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable
from typing import Any, NamedTuple

import msgspec

from argosy_core.store.external import LogRecord
from kernel.ports.protocols import Etcd, EtcdChange, EtcdError, EtcdPair, EtcdRange
from kernel.sim import SimMachine, World


class Backup(NamedTuple):
    """What ``etcdctl snapshot save`` keeps."""

    revision: int
    pairs: dict[bytes, EtcdPair]
    leases: dict[int, int]  # their seconds
    held: dict[bytes, int]


class EtcdCluster:
    """Keys and leases, in virtual time."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.revision = 1
        self.pairs: dict[bytes, EtcdPair] = {}
        self._leases: dict[int, tuple[int, float]] = {}  # seconds, and when it ends
        self._held: dict[bytes, int] = {}
        self._last_lease = 0
        self.down_until = 0.0
        #: changes with at least so many bytes are refused, whether or not their conditions hold
        self.request_bytes_max: int | None = None
        #: bytes of all values that were ever written, by the part of the key after the cluster's prefix
        self.written: Counter[bytes] = Counter()
        #: keys in the largest range that had to be sorted
        self.sorted_keys_max = 0

    def backup(self) -> Backup:
        """The state of this moment."""
        leases = {lease: seconds for lease, (seconds, end) in self._leases.items() if end > self.world.now}
        self._expire()
        return Backup(self.revision, dict(self.pairs), leases, dict(self._held))

    def restore(self, backup: Backup, outage_s: float) -> None:
        """Restore a backup and end an outage; the backup's leases get their full TTL again."""
        self.down_until = self.world.now + outage_s
        self.revision, self.pairs, self._held = backup.revision, dict(backup.pairs), dict(backup.held)
        self._leases = {lease: (seconds, self.down_until + seconds) for lease, seconds in backup.leases.items()}

    def read(self, ranges: list[EtcdRange]) -> list[list[EtcdPair]]:
        """As :class:`kernel.ports.protocols.Etcd` says."""
        self._expire()
        return [self._range(wanted) for wanted in ranges]

    def _range(self, wanted: EtcdRange) -> list[EtcdPair]:
        if wanted.end is None:
            return [self.pairs[wanted.key]] if wanted.key in self.pairs else []
        keys = sorted(key for key in self.pairs if wanted.key <= key < wanted.end)
        if wanted.backwards:
            keys.reverse()
            self.sorted_keys_max = max(self.sorted_keys_max, len(keys))
        return [self.pairs[key] for key in keys[: wanted.limit or None]]

    def change(self, change: EtcdChange) -> int:
        """As :class:`kernel.ports.protocols.Etcd` says."""
        self._expire()
        size = sum(len(value) for _, value, _ in change.puts)
        if self.request_bytes_max is not None and size >= self.request_bytes_max:
            raise EtcdError("etcd refuses: no room")
        for key, revision in change.unchanged:
            if (self.pairs[key].revision if key in self.pairs else 0) != revision:
                return 0
        assert size < 1_500_000, "etcd takes no larger request"
        for start, end in change.deletes:
            assert not any(start <= key < end for key, _, _ in change.puts), "etcd refuses to write a key twice"
            for key in [key for key in self.pairs if start <= key < end]:
                del self.pairs[key]
        self.revision += 1
        self._check_log(change)
        for key, value, lease in change.puts:
            self.pairs[key] = EtcdPair(key, value, self.revision)
            self.written[key.split(b"/")[3]] += len(value)
            self._held.pop(key, None)
            if lease:
                if lease not in self._leases:
                    raise EtcdError("requested lease not found")
                self._held[key] = lease
        return self.revision

    def _check_log(self, change: EtcdChange) -> None:
        """No entries are left behind the end of the log, where later ones would be mixed with them."""
        puts = {key: value for key, value, _ in change.puts}
        for key, value in puts.items():
            if key.endswith(b"/voter"):
                last = msgspec.json.decode(value, type=LogRecord).last
                start = key.removesuffix(b"voter") + b"log/"
                left = [
                    name for name in (*self.pairs, *puts) if name.startswith(start) and int(name[len(start) :]) > last
                ]
                assert not left, f"the log ends at {last}, and there is {left}"

    def holds(self, index: int, term: int, cluster: str = "sim") -> bool:
        """Whether the log that is kept here has an entry."""
        record = msgspec.json.decode(self.pairs[f"/argosy/{cluster}/voter".encode()].value, type=LogRecord)
        return index <= record.snapshot or record.matches(index, term)

    def grant(self, seconds: int) -> int:
        """As :class:`kernel.ports.protocols.Etcd` says."""
        lease = self._last_lease = self._last_lease + 1
        self._leases[lease] = seconds, self.world.now + seconds
        return lease

    def keep_alive(self, lease: int) -> bool:
        """As :class:`kernel.ports.protocols.Etcd` says."""
        self._expire()
        if lease not in self._leases or self._leases[lease][1] <= self.world.now:
            return False
        seconds, _ = self._leases[lease]
        self._leases[lease] = seconds, self.world.now + seconds
        return True

    def _expire(self) -> None:
        for key, lease in list(self._held.items()):
            if self._leases[lease][1] <= self.world.now:
                del self._held[key]
                self.pairs.pop(key, None)
                self.revision += 1


class SimEtcd(Etcd):
    """One machine's access to it: requests and answers are late, and sometimes lost."""

    def __init__(self, cluster: EtcdCluster, machine: SimMachine, rng: random.Random, loss: float) -> None:
        self._cluster = cluster
        self._machine = machine
        self._rng = rng
        self._loss = loss

    def _call(self, work: Callable[[], Any], done: Callable[[Any, Any], None]) -> None:
        world, rng = self._cluster.world, self._rng
        delay = rng.random() * world.faults.delay_s_max

        def lost() -> bool:
            return not world.healed and rng.random() < self._loss

        def arrive() -> None:
            if world.now < self._cluster.down_until or lost():
                self._machine.later(1.0, lambda: done(None, EtcdError("no answer")))
                return
            try:
                answer, error = work(), None
            except EtcdError as refusal:
                answer, error = None, refusal
            if lost():
                self._machine.later(1.0, lambda: done(None, EtcdError("no answer")))
            else:
                self._machine.later(0.0001 + delay, lambda: done(answer, error))

        world.call_later(0.0001 + delay, arrive)  # also if the machine dies meanwhile

    def read(self, ranges: list[EtcdRange], done: Callable[[list[list[EtcdPair]] | None, Any], None]) -> None:
        self._call(lambda: self._cluster.read(ranges), done)

    def change(self, change: EtcdChange, done: Callable[[int | None, Any], None]) -> None:
        self._call(lambda: self._cluster.change(change), done)

    def grant(self, seconds: int, done: Callable[[int | None, Any], None]) -> None:
        self._call(lambda: self._cluster.grant(seconds), done)

    def keep_alive(self, lease: int, done: Callable[[bool | None, Any], None]) -> None:
        self._call(lambda: self._cluster.keep_alive(lease), done)
