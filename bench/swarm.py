"""Docker Swarm on the engines of a site, at its default timings.

Its virtual addresses and its routing mesh need IPVS, which not every kernel has: services use ``dnsrr`` and host ports.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from tests.real.network.machine import Machine
from tests.real.network.site import Site


@contextmanager
def swarm_on(site: Site) -> Iterator[Machine]:
    """Yields the manager, which is the first machine; the others are workers."""
    manager, *workers = site.machines.values()
    try:
        manager.ok("docker", "swarm", "init", "--advertise-addr", manager.address)
        token = manager.ok("docker", "swarm", "join-token", "--quiet", "worker").strip()
        for worker in workers:
            worker.ok("docker", "swarm", "join", "--token", token, manager.address)
        yield manager
    finally:
        for machine in site.machines.values():
            if machine.is_on:
                machine.run("docker", "swarm", "leave", "--force")
