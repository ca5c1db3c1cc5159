"""The real :class:`argosy_core.rules.steering.ports.Providers`.

The providers' libraries are loaded when they are first used.

No error repeats a provider's message, because that can contain credentials.
"""

from __future__ import annotations

import subprocess
import threading
from collections.abc import Callable

import msgspec
from msgspec import Struct

from argosy_core.rules.ingress.address import Address
from argosy_core.rules.ingress.proxy import Done
from argosy_core.rules.steering.ports import (
    DNS_S,
    Account,
    Assignment,
    DnsJob,
    Obstacle,
    Providers,
    RecordSet,
    SteeringError,
)
from argosy_core.rules.steering.records import Provider

from ..children import run_job
from .alive import is_alive
from .clouds import Cloud
lazy from .digitalocean import DigitalOcean
lazy from .hetzner import Hetzner


class DnsResult(Struct):
    """What the process that changes DNS records writes."""

    records: list[RecordSet] = []
    cause: Obstacle | None = None
    error: str = ""


class HostProviders(Providers):
    """Waits for each request in a daemon thread."""

    def assignments(self, account: Account, done: Done) -> None:
        in_thread(lambda: _cloud(account).assignments(), done)

    def servers(self, account: Account, done: Done) -> None:
        in_thread(lambda: _cloud(account).servers(), done)

    def assign(self, account: Account, assignment: Assignment, server: str, done: Done) -> None:
        in_thread(lambda: _cloud(account).assign(assignment, server), done)

    def has_finished(self, account: Account, action: str, done: Done) -> None:
        in_thread(lambda: _cloud(account).has_finished(action), done)

    def update_records(self, job: DnsJob, done: Done) -> None:
        in_thread(lambda: _update_records(job), done)

    def probe(self, address: Address, proxy_protocol: tuple[str, ...], done: Done) -> None:
        in_thread(lambda: is_alive(address, proxy_protocol), done)


def in_thread(work: Callable[[], object], done: Done) -> None:
    """Do blocking work.  The text of an unexpected error is dropped, because it could contain a credential."""

    def run() -> None:
        try:
            result = work()
        except SteeringError as error:
            done(None, error)
        except Exception as error:
            done(
                None, SteeringError(Obstacle.UNAVAILABLE, f"an unexpected error has occurred ({type(error).__name__})")
            )
        else:
            done(result, None)

    threading.Thread(target=run, name="steering", daemon=True).start()


def _cloud(account: Account) -> Cloud:
    if account.election.provider is Provider.HETZNER:
        return Hetzner(account)
    return DigitalOcean(account)


def _update_records(job: DnsJob) -> list[RecordSet]:
    """Lexicon's requests have no time limit, so they are made by a process, which can be ended."""
    try:
        process = run_job("argosy.drivers.steering", msgspec.json.encode(job), DNS_S)
        process.check_returncode()
    except subprocess.TimeoutExpired:
        raise SteeringError(Obstacle.UNAVAILABLE, f"the DNS provider has not answered within {DNS_S:g} s") from None
    result = msgspec.json.decode(process.stdout, type=DnsResult)
    if result.cause is not None:
        raise SteeringError(result.cause, result.error)
    return result.records
