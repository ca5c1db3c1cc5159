"""What is left of Argosy on a machine."""

from __future__ import annotations

from .machine import StockMachine

_LISTINGS = (
    "ps -eo cgroup:200,args | grep -v '[[]kworker/[0-9u][0-9:]*-'",  # an idle worker is named after its last job
    "systemctl list-units --all --plain --full",
    "docker ps --all",
    "docker network ls",
    "ip -brief link",
    "ip route show table all proto 77 | sed 's/^/argosy: /'",
    "nft list ruleset",
    "findmnt --list --output=TARGET",
    "find /run/systemd/system /etc",
    "ls -d /run/* /run/wireguard/* /opt/* /dev/shm/* /usr/bin/* /var/cache/* /var/lib/* || true",
)


def leftovers(machine: StockMachine) -> list[str]:
    """Processes, units, containers, interfaces, routes, rules, mounts and files."""
    lines = (line for listing in _LISTINGS for line in machine.ok("sh", "-c", listing).splitlines())
    return [" ".join(line.split()) for line in lines if "argosy" in line.lower()]
