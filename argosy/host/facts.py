"""What a host finds out about its machine at the start, and publishes in the machine's record."""

from __future__ import annotations

import logging
import os
from pathlib import Path

from actors.machine import Identity
from argosy.drivers.machine.facts import architecture, lacks_emulator, os_release, systemd_version, tasks_max
from argosy.drivers.slots.loader import running_hash
from argosy_core.rules.cluster import cloud
from kernel.ports.boot_record import SlotImage
from kernel.ports.protocols import Slots
from kernel.util.host_port import join_host_port

from .config import HostConfig
from .listeners import container_endpoint, exposed_listeners, resolve, tls_url
from .membership import Membership
from .version import VERSION

logger = logging.getLogger("argosy.host")

#: Where cloud-init describes the machine.
_INSTANCE_DATA = Path("/run/cloud-init/instance-data.json")
_KERNEL_COMMAND_LINE = Path("/proc/cmdline")


def kernel_command_line() -> str:
    """The kernel's command line, which names the slot and the hash of a system image."""
    return _KERNEL_COMMAND_LINE.read_text()


def machine_identity(
    config: HostConfig, membership: Membership, addresses: list[tuple[str, int]], slots: Slots | None, supervisor: str
) -> Identity:
    """The facts that stay the same while the host runs.

    ``addresses``: those of the client listeners.  ``supervisor``: what runs the processes of units.
    """
    image = slots.record().image(slots.running) if slots else SlotImage()
    return Identity(
        id=membership.machine,
        name=config.name,
        address=config.public_transport,
        endpoint=f"http://{join_host_port(*addresses[0])}" if addresses else tls_url(config),
        host=config.advertise or resolve(config.transport)[0],
        metadata={**_cloud_labels(), **config.metadata},
        role=membership.role,
        version=image.version or VERSION,
        container_endpoint=container_endpoint(config, addresses),
        cpus=float(len(os.sched_getaffinity(0))),
        memory=os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES"),
        tasks=tasks_max(),
        architecture=architecture(),
        lacks_emulator=lacks_emulator,
        kernel=os.uname().release,
        release=os_release(),
        systemd=systemd_version(),
        supervisor=supervisor,
        exposed_listeners=exposed_listeners(config),
        closes_keys=config.open_keys is False,
        opens_keys=config.open_keys is True,
        enters_containers=os.geteuid() == 0 and config.engine.startswith("unix://"),
        slot=slots.running if slots else "",
        system=running_hash(kernel_command_line()) if config.efi else image.manifest,
        ingress_http=config.ingress_http,
        trial_from=os.environ.get("ARGOSY_TRIAL_FROM", ""),  # set by argosy/cli/provision/trial.sh
    )


def _cloud_labels() -> dict[str, str]:
    """Labels from the cloud's description of the machine; empty without cloud-init."""
    try:
        return cloud.labels(_INSTANCE_DATA.read_bytes())
    except FileNotFoundError:
        return {}
    except (OSError, ValueError) as error:
        logger.warning("%s: the machine gets no labels from its cloud: %s", _INSTANCE_DATA, error)
        return {}
