"""``.pod`` files (podman-systemd.unit(5)).

As with Quadlet, ``app.pod`` is the unit ``app-pod.service``.  Its container does nothing but hold the pod's namespaces,
ports and address.  The containers that name the pod are bound to that unit, and follow it from machine to machine.
"""

from __future__ import annotations

from ..spec import UnitSpec
from . import keys, mounts
from .section import ContainerSpec

#: The image of a pod's own container.  Each machine makes it, and it has no files but links to the machine's /usr.
IMAGE = "localhost/argosy-pod:1"
#: The directory of the machine that this container mounts for its program.  It has no data of the application.
PROGRAMS = "/usr"
#: The keys of [Pod] that have an effect: that of the same key of [Container], but for PodName= and Volume=.
KEYS: tuple[str, ...] = (
    *"""
    PodName Network NetworkAlias PublishPort HostName AddHost DNS DNSOption DNSSearch Label ShmSize UserNS Volume
    PodmanArgs ServiceName
    """.split(),
    "Sealed",
)
IGNORED = {
    "ExitPolicy": "a pod runs until its unit is stopped, as with ExitPolicy=continue",
    "StopTimeout": "each container of the pod has its own StopTimeout=",
}
REFUSED = {
    key: keys.REFUSED[key]
    for key in """
        ContainersConfModule GIDMap GlobalArgs IP IP6 RemapGid RemapUid RemapUidSize RemapUsers SubGIDMap SubUIDMap
        UIDMap
    """.split()
}
#: The keys of [Container] that belong to the pod, because its containers share what they set.
OF_POD = ("Network", "NetworkAlias", "PublishPort", "HostName", "AddHost", "DNS", "DNSOption", "DNSSearch", "ShmSize")
_NOBODY = "65534:65534"


def hold(inner: ContainerSpec, default_name: str) -> None:
    """Complete the container that holds a pod's namespaces."""
    inner.is_pod = True
    inner.image = IMAGE
    inner.pull = "never"
    inner.entrypoint = ["/bin/sleep", "infinity"]
    inner.run_init = True
    inner.user = _NOBODY
    inner.drop_capabilities = ["ALL"]
    inner.no_new_privileges = True
    inner.read_only = True
    inner.read_only_tmpfs = False
    inner.passes_proxies = False
    inner.volumes = [mounts.bind(PROGRAMS, PROGRAMS, ["ro"])]
    inner.hostname = inner.hostname or (inner.name or default_name)[:63]


def bind(spec: UnitSpec, pod: str) -> None:
    """Tie a container to the unit of its pod."""
    for key in ("BindsTo", "After"):
        spec.related.setdefault(key, []).append(pod)
    spec.machine_of.append(pod)
