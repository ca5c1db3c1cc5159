"""The identity of this machine, and its public record in the store."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from argosy_core.rules.records import MachineRecord
from argosy_core.rules.unitfile.draft import MachineSpecifiers
from argosy_core.rules.version import VERSION, is_older


@dataclass(frozen=True, slots=True)
class Identity:
    """The names, addresses and properties of this machine."""

    id: str
    name: str
    address: str  # of its transport
    endpoint: str  # its HTTP listener, as units reach it
    host: str  # the address that its units are announced with
    metadata: dict[str, str]
    role: str
    version: str
    container_endpoint: str = ""  # its HTTP listener at the address of the engine's bridge
    #: processors and bytes that units may reserve; 0 is unknown, and without limit
    cpus: float = 0.0
    memory: int = 0
    architecture: str = ""  # as systemd names it
    systemd: str = ""  # its version; empty where another init system runs
    supervisor: str = ""  # what runs the processes of units
    #: the slot of the running system image; empty on a machine without slots
    slot: str = ""
    #: the hash of that image, and whether it has been found damaged
    system: str = ""
    is_system_damaged: Callable[[], bool] = lambda: False
    #: when this host's certificate expires, in seconds since 1970; 0 without TLS
    certificate_end: Callable[[], float] = lambda: 0.0
    tasks: int = 0  # how many processes and threads it can have; 0 is unknown
    kernel: str = ""  # its version
    release: tuple[tuple[str, str], ...] = ()  # the fields of os-release(5)
    manages_network: bool = False
    #: while this version is on trial: the one that the machine may roll back to, and announces instead
    trial_from: str = ""
    #: whether it is known to run only the programs of its own architecture
    lacks_emulator: Callable[[], bool] = lambda: False
    #: [ADDRESS]:PORT on which its ingress would serve HTTP
    ingress_http: str = ""
    exposed_listeners: tuple[str, ...] = ()  # as in its record
    closes_keys: bool = False
    opens_keys: bool = False
    #: whether the host can listen inside the network namespaces of containers
    enters_containers: bool = False

    def specifiers(self, boot_id: str) -> MachineSpecifiers:
        """What specifiers and percentages in unit files stand for on this machine."""
        return MachineSpecifiers(
            id=self.id,
            name=self.name,
            boot_id=boot_id,
            kernel=self.kernel,
            architecture=self.architecture,
            memory=self.memory,
            tasks=self.tasks,
            release=self.release,
        )

    def record(self, engine_version: str, has_containers: bool) -> MachineRecord:
        """This machine's public record; ``engine_version`` is empty while no container engine answers."""
        argosy = self.trial_from if self.trial_from and is_older(self.trial_from, VERSION) else VERSION
        return MachineRecord(
            id=self.id,
            name=self.name,
            address=self.address,
            endpoint=self.endpoint,
            metadata=self.metadata,
            role=self.role,
            version=self.version,
            argosy=argosy,
            slot=self.slot,
            system=self.system,
            system_damaged=self.is_system_damaged(),
            certificate_end=self.certificate_end(),
            cpus=self.cpus,
            memory=self.memory,
            architecture=self.architecture,
            systemd=self.systemd,
            supervisor=self.supervisor,
            engine=bool(engine_version) or has_containers,
            engine_version=engine_version,
            manages_network=self.manages_network,
            lacks_emulator=self.lacks_emulator(),
            ingress_http=self.ingress_http,
            exposed_listeners=self.exposed_listeners,
            closes_keys=self.closes_keys,
            opens_keys=self.opens_keys,
            reads_compact=True,
        )
