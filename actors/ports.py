"""The ports that the actors of a host are given."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # ``dataclass`` would resolve lazy imports, and the program ``etcd`` has few of these ports.
    from argosy_core.rules.backups.port import Backups
    from argosy_core.rules.events.port import EventArchive
    from argosy_core.rules.figures.port import Meter
    from argosy_core.rules.files.layout import UnitFolders
    from argosy_core.rules.images.port import Images
    from argosy_core.rules.ingress.certificates.issuer import Issuer
    from argosy_core.rules.ingress.floating import Announcer
    from argosy_core.rules.ingress.proxy import Proxy
    from argosy_core.rules.network.attachments import Bridge
    from argosy_core.rules.network.names_port import Names
    from argosy_core.rules.network.port import MachineNetwork
    from argosy_core.rules.notify.port import Sender
    from argosy_core.rules.standby.orders import Orders
    from argosy_core.rules.steering.ports import LocalAddresses, Providers
    from argosy_core.rules.storage.server_port import StorageServers
    from argosy_core.rules.updates.distribution import Distribution
    from argosy_core.rules.volumes.missing_paths import PathMemory
    from argosy_core.rules.volumes.pauses import Pauses
    from argosy_core.rules.volumes.presence import Presence
    from argosy_core.rules.workloads import Containers, Processes
    from kernel.ports.protocols import Clock, Completeness, Disk, Etcd, Net, PrivateFile, Rng, Slots, Volumes
    from kernel.ports.replicated import Replicated
    from kernel.ports.warm_copies import WarmCopies


@dataclass(frozen=True, slots=True)
class Ports:
    """All ports of one host."""

    clock: Clock
    rng: Rng
    disk: Disk
    net: Net
    processes: Processes
    #: None on a machine without an engine
    containers: Containers | None = None
    #: None on a machine that is updated by other means
    slots: Slots | None = None
    #: the keys of the cluster's secrets; None on a machine without a vote, and where only the store runs
    keyring: PrivateFile | None = None
    #: None where only the store runs
    volumes: Volumes | None = None
    #: where the cluster's log and vote are kept; None if the hosts keep and vote themselves
    etcd: Etcd | None = None
    #: None on a machine whose network Argosy must leave alone
    network: MachineNetwork | None = None
    #: None on a machine without a resolver
    names: Names | None = None
    #: used only together with ``network``
    bridge: Bridge | None = None
    #: None where only the store runs
    issuer: Issuer | None = None
    #: None on a machine that cannot run an ingress
    proxy: Proxy | None = None
    #: None where only the store runs
    images: Images | None = None
    #: None where only the store runs
    files: UnitFolders | None = None
    #: None where only the store runs
    meter: Meter | None = None
    #: used on voters; None where only the store runs
    events: EventArchive | None = None
    #: None where only the store runs
    sender: Sender | None = None
    #: None where only the store runs
    backups: Backups | None = None
    #: None where only the store runs
    replicated: Replicated | None = None
    #: None where only the store runs
    storage_servers: StorageServers | None = None
    #: None where the host must not reboot its machine
    distribution: Distribution | None = None
    #: None on a machine that cannot hold a floating address
    announcer: Announcer | None = None
    #: None where only the store runs
    pauses: Pauses | None = None
    #: None where only the store runs
    presence: Presence | None = None
    #: None where only the store runs
    providers: Providers | None = None
    #: None on a machine that cannot hold a floating address
    local_addresses: LocalAddresses | None = None
    #: None where only the store runs
    paths: PathMemory | None = None
    #: what a standby has announced; None where only the store runs
    alarm: PrivateFile | None = None
    #: None where only the store runs
    completeness: Completeness | None = None
    #: None where only the store runs
    orders: Orders | None = None
    #: used only together with ``volumes``
    warm_copies: WarmCopies | None = None

    def paused_within(self, seconds: float) -> float:
        """For how many of the last seconds a backup has paused units of this machine."""
        return self.backups.paused_within(seconds) if self.backups is not None else 0.0
