"""The one table of the ways in which a container may differ from Compose's."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

from .verdict import Difference


class Reason(NamedTuple):
    """Why something differs. ``aspects``, ``values`` and ``instances`` are regular expressions."""

    why: str
    aspects: str
    #: ``COMPOSE -> ARGOSY``, with ``None`` for what is absent.
    values: str = ".*"
    #: The words that introduce it in the manual, if a user can notice it.
    documented_as: str = ""
    instances: str = ".*"

    def explains(self, difference: Difference) -> bool:
        values = f"{difference.compose} -> {difference.argosy}"
        pairs = (self.aspects, difference.aspect), (self.values, values), (self.instances, difference.instance)
        return all(re.fullmatch(pattern, text, re.DOTALL) for pattern, text in pairs)


_LATER = "(restart|reboot): "
_EVER = f"({_LATER})?"
_IDENTITY = r"Id|Created|GraphDriver\.Data\.\w+|(Hostname|Hosts|Log|ResolvConf)Path"
_ENDPOINT = r"NetworkSettings\.Networks\.0\."

REASONS = (
    # Any two containers differ in these.
    Reason(
        "The engine generates them.", rf"{_IDENTITY}|NetworkSettings\.Sandbox(ID|Key)|{_ENDPOINT}(Endpoint|Network)ID"
    ),
    Reason("They depend on the moment.", rf"{_EVER}(ExecIDs|State\.(Pid|StartedAt|FinishedAt|Health\.Log))"),
    Reason(
        "Each instance, and each machine, has its own name.",
        r"hostname|/etc/hostname|Config\.Hostname|variable HOSTNAME",
        "[0-9a-f]{12} -> [0-9a-f]{12}|op -> h1",
    ),
    Reason("Each side has built its own image.", "Image", instances="stored@1"),
    # The same request has other words. Its effect is compared from inside.
    Reason("Only a client that attaches reads them.", r"Config\.AttachStd(out|err)"),
    Reason("Argosy states the engine's default.", r"Config\.StopTimeout", "None -> 10"),
    Reason("The option has two spellings.", r"HostConfig\.SecurityOpt", r'\["(.*):true"\] -> \["\1"\]'),
    Reason(
        "The engine takes mounts in several forms.",
        r"HostConfig\.(Binds|Mounts|Tmpfs\..*)|Mounts\..*\.Mode|Mounts\./m/long\.\w+",
    ),
    # The cluster supervises the container.
    Reason("A start needs the machine's lease.", r"HostConfig\.RestartPolicy\.Name", ".* -> no", "`Restart=`"),
    Reason("A service must return after a failover.", "reboot: runs", "changed -> kept", "a reboot without a restart"),
    Reason(
        "At a second start, runc gives a tmpfs the mode of the folder that the first has left.",
        f"{_LATER}owner /m/(long|memory|small)",
        "changed -> kept",
    ),
    Reason(
        "A unit learns where it runs.",
        rf"{_EVER}(Config\.Env\.|variable )(ARGOSY_\w+|INVOCATION_ID)",
        documented_as="Argosy's variables",
    ),
    Reason(
        "Neither tool may take the other's containers for its own.",
        rf"{_EVER}Config\.Labels\.(argosy|com\.docker\.compose)\..*",
        documented_as="Compose's labels",
    ),
    Reason(
        "Compose's containers and volumes stay for the way back, and a release pins its images.",
        r"Name|Config\.Image|Mounts\./m/(rows|view|own|unnamed)\.(Name|Source)",
        documented_as="names in `docker ps`",
    ),
    Reason(
        "A log must not fill the disk.", r"HostConfig\.LogConfig\.Config\.max-(file|size)", "None -> .*", "Docker's log"
    ),
    Reason(
        "The scheduler reserves the memory.",
        r"HostConfig\.MemoryReservation|cgroup .*memory\.(low|soft_limit_in_bytes)",
        documented_as="`mem_reservation`",
    ),
    # The project's folder is not on the machine.
    Reason("Files travel with the release.", r"Mounts\./(m/conf|m/motd|run/secrets/token)\.Source", ".*", "Shipped"),
    Reason(
        "A writable folder becomes a volume.",
        r"Mounts\./m/data\.(Driver|Name|Propagation|Source|Type)",
        documented_as="any other relative directory",
    ),
    Reason(
        "A checkout's owners and modes are accidental.",
        "(mode|owner) /run/secrets/token",
        r"6[46]4 \d+:\d+ -> 444 0:0",
        "the file of a secret",
    ),
    # The network spans machines.
    Reason(
        "Each start gets an address of its machine, to which its own names lead.",
        rf"{_EVER}(/etc/hosts|Config\.MacAddress|HostConfig\.ExtraHosts|{_ENDPOINT}"
        r"(Aliases|DNSNames|Gateway|IPAMConfig\.IPv4Address|IPAddress|IPPrefixLen|MacAddress))",
        documented_as="a container's IP and MAC address",
    ),
    Reason(
        "A firewall separates the networks.", r"HostConfig\.NetworkMode", "twins_default -> argosy", "one interface"
    ),
    Reason("All networks share one bridge.", "probe: interfaces", documented_as="one interface"),
    Reason("The tunnel's headers need room.", "probe: MTU", documented_as="MTU"),
    Reason(
        "The engine's resolver knows only one machine.",
        r"/etc/resolv\.conf|Mounts\./etc/resolv\.conf\.\w+|HostConfig\.Dns(Search)?|probe: name server",
        documented_as="`/etc/resolv.conf`",
    ),
    Reason("Docker's ndots:0 switches musl's search off.", "probe: dns_search, musl", documented_as="`dns_search`"),
    Reason("Names come from unit files.", "probe: generated host name of a sibling", ".*", "a generated host name"),
    Reason("A name must be unique in the cluster.", "probe: reverse name", documented_as="reverse look-up"),
    Reason("A cached address must survive a failover.", "probe: own address, .*", documented_as="virtual address"),
    Reason(
        "The machine's network also has Argosy's own ports.",
        rf"{_EVER}listener .*:(?!830\d$)\d+",
        instances="outside@1",
    ),
    Reason("Its service has no restart policy.", "reboot: listener .*:8300", "changed -> kept", "a reboot without"),
)


def unexplained(differences: Iterable[Difference]) -> list[Difference]:
    """Return the differences for which the table has no reason."""
    return sorted((found for found in differences if not any(reason.explains(found) for reason in REASONS)), key=str)
