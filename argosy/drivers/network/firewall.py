"""Loads the rules of :mod:`argosy_core.rules.network.rules`, and loads them again when something else changes them.

It blocks.

A change by differences would not repair a chain or set that somebody has flushed. So the kernel's count of
transactions is compared with this process's own. That count does not name the table, so Docker and fail2ban also
cause reloads. Subscribing to events instead would make the kernel build a message for each element of every program's
sets.
"""

from __future__ import annotations

import contextlib
import json
import socket
import struct
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.network.rules import CALLERS, DELETE_TABLE, TABLE

from .programs import find_program, run_program

_IPTABLES = ("iptables", "--wait", "10")
_FORWARDING = Path("/proc/sys/net/ipv4/ip_forward")
_BRIDGE_FILTER = Path("/proc/sys/net/bridge/bridge-nf-call-iptables")
_LEGACY_TABLES = Path("/proc/thread-self/net/ip_tables_names")
#: NETLINK_NETFILTER, and the types of NFT_MSG_GETGEN and NFT_MSG_NEWGEN in its subsystem for nftables.
_NETFILTER = 12
_GET_GENERATION = 0xA10
_GENERATION = 0xA0F
#: Foreign changes cause at most so many characters of the longest script to be reloaded in a second.
_RELOADED_CHARS_PER_S = 10_000


def generation() -> int | None:
    """A number that every change of the machine's rules raises; None if there is none, as with iptables-legacy."""
    with contextlib.suppress(OSError):
        if not (_LEGACY_TABLES.exists() and _LEGACY_TABLES.read_text()):
            return _nft_generation()
    return None


def _nft_generation() -> int | None:
    """Return the kernel's count of the transactions that have changed any table of nftables."""
    with contextlib.suppress(OSError, struct.error):
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, _NETFILTER) as kernel:
            kernel.send(struct.pack("=IHH12x", 20, _GET_GENERATION, 1))  # its length, type and NLM_F_REQUEST
            kind, attribute, number = struct.unpack_from("=4xH16xH4s", kernel.recv(4096))
        if (kind, attribute) == (_GENERATION, 1):  # NFTA_GEN_ID
            return int.from_bytes(number)
    return None


class Transactions:
    """Runs this process's changes of the rules one at a time, so that those of other programs stand out."""

    def __init__(self) -> None:
        #: The number of scripts that could not be applied.
        self.failures = 0
        self._lock = threading.Lock()
        self._generation: int | None = None
        self._has_foreign = False
        self._longest_chars = 0
        self._quiet_until = 0.0

    def run(self, script: str, argv: Sequence[str] = ("nft", "-f", "-")) -> str:
        """Apply a script as one transaction, and return the program's output."""
        with self._lock:
            self._account(own=0)
            try:
                output = run_program(argv, script)
            except NetworkError:
                self.failures += 1
                raise
            self._account(own=1)
            self._longest_chars = max(self._longest_chars, len(script))
            return output

    def take_foreign(self, now: float) -> bool:
        """Return whether another program has changed rules since this last returned True.

        The caller then reloads tables, so the larger they are, the longer the next report is held back.
        """
        with self._lock:
            self._account(own=0)
            if not self._has_foreign or now < self._quiet_until:
                return False
            self._has_foreign = False
            self._quiet_until = now + self._longest_chars / _RELOADED_CHARS_PER_S
            return True

    def _account(self, own: int) -> None:
        """Read the generation, which this process has raised by at most ``own``."""
        current = _nft_generation()
        if current is not None:
            if self._generation is not None and not 0 <= current - self._generation <= own:
                self._has_foreign = True
            self._generation = current


#: The kernel has one generation for the whole network namespace, so all of the host's threads share this.
transactions = Transactions()


def table_names() -> set[str]:
    """The names of the tables of nftables, in all families."""
    return {
        line.split()[2] for line in run_program(["nft", "list", "tables"]).splitlines() if line.startswith("table ")
    }


def lost_tables(names: set[str]) -> set[str]:
    """Those of Argosy's tables that have been deleted or emptied.

    A table may be large, so only its first base chain is read: that always has rules.
    """
    lost = names - table_names()
    unread = set(names)
    for chain in _listed("chain", "chains"):
        if "hook" in chain and (table := str(chain["table"])) in unread:
            unread.remove(table)
            with contextlib.suppress(NetworkError):  # deleted just now, which the next pass finds
                if not _listed("rule", "chain", str(chain["family"]), table, str(chain["name"])):
                    lost.add(table)
    return lost


def _listed(kind: str, *what: str) -> list[dict[str, object]]:
    """The objects of one kind in the output of ``nft list``."""
    rows = json.loads(run_program(["nft", "--json", "list", *what]))["nftables"]
    return [row[kind] for row in rows if kind in row]


class Table:
    """Argosy's own table of nftables."""

    def __init__(self, name: str = TABLE) -> None:
        self._name = name
        self._script = ""
        self._listing = ""  # as nft printed it after it was loaded

    def load(self, script: str, force: bool = False) -> bool:
        """Replace the table unless it is as this script left it, and return whether it differed.

        With ``force``, it is replaced in any case.
        """
        differs = True
        with contextlib.suppress(NetworkError):  # the table is gone
            differs = script != self._script or self._list() != self._listing
        if differs or force:
            transactions.run(script)
            self._listing = self._list()
            self._script = script
        return differs

    def _list(self) -> str:
        return run_program(["nft", "list", "table", "inet", self._name])

    def delete(self) -> None:
        """Delete the table if it exists."""
        transactions.run(DELETE_TABLE.replace(TABLE, self._name))


def set_chains(wanted: dict[str, list[str]], callers: Mapping[str, str] = CALLERS, force: bool = False) -> bool:
    """Set Argosy's chains of iptables, and the jumps to them; returns whether anything had to change.

    The engine keeps its chain for users when it restarts, and adopts one that exists when it first starts.
    With ``force``, chains that are in order are written again.
    """
    if not find_program("iptables"):
        return False  # then nothing else has such rules either
    present = run_program([*_IPTABLES, "-S"]).splitlines()
    lines = []
    for chain, caller in callers.items():
        if not any(line.split()[1:2] == [caller] for line in present):
            lines.append(f"-N {caller}")
        if [line for line in present if line.startswith(f"-A {chain} ")] != wanted[chain]:
            lines += [f":{chain} - [0:0]", *wanted[chain]]
        if f"-A {caller} -j {chain}" not in present:
            lines.append(f"-I {caller} -j {chain}")
    if lines:
        _restore(lines)
    elif force:
        _restore([line for chain in callers for line in (f":{chain} - [0:0]", *wanted[chain])])
    return bool(lines)


def delete_chains(callers: Mapping[str, str] = CALLERS) -> None:
    """Undo :func:`set_chains`."""
    present = run_program([*_IPTABLES, "-S"]).splitlines() if find_program("iptables") else []
    for chain, caller in callers.items():
        if f"-N {chain}" in present:
            jumps = present.count(f"-A {caller} -j {chain}")
            _restore([f"-D {caller} -j {chain}"] * jumps + [f"-F {chain}", f"-X {chain}"])


def _restore(lines: list[str]) -> None:
    transactions.run("\n".join(["*filter", *lines, "COMMIT\n"]), ["iptables-restore", "--wait", "10", "--noflush"])


def enable_forwarding() -> bool:
    """Forward packets, and filter those between the ports of a bridge; returns whether anything had to change.

    Call it only while the engine runs: it sets the policy to drop forwarded packets only if it finds forwarding off.
    """
    if not _BRIDGE_FILTER.exists():
        with contextlib.suppress(NetworkError):
            run_program(["modprobe", "br_netfilter"])
        if not _BRIDGE_FILTER.exists():
            raise NetworkError("the kernel does not filter bridges; run: modprobe br_netfilter")
    switched_off = [path for path in (_FORWARDING, _BRIDGE_FILTER) if path.read_text().strip() != "1"]
    for path in switched_off:
        path.write_text("1")
    return bool(switched_off)
