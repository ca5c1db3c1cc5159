"""Changes A and AAAA records through Lexicon.  These functions block, without a time limit."""

from __future__ import annotations

import argparse
from http import HTTPStatus
from ipaddress import ip_address

# Lexicon's public client would download the list of public suffixes, to guess the zone that is already known here.
from lexicon._private.discovery import find_providers, load_provider_module
from lexicon.config import ConfigResolver
from lexicon.exceptions import AuthenticationError
from lexicon.interfaces import Provider

from fleet.steering.dns import wanted_records
from fleet.steering.ports import DnsJob, Obstacle, RecordSet, SteeringError

from .providers import DnsResult
from .rfc2136 import Rfc2136

#: Lexicon's providers that guess another provider, edit a local file, or are replaced by ``rfc2136``.
_UNSUITABLE = ("auto", "localzone", "ddns")
_TYPES = {4: "A", 6: "AAAA"}


def provider_class(name: str) -> type[Provider]:
    """The class for the value of ``--provider``."""
    if name == "rfc2136":
        return Rfc2136
    usable = [known for known, is_installed in find_providers().items() if is_installed and known not in _UNSUITABLE]
    if name not in usable:
        raise SteeringError(Obstacle.INVALID, f"--provider: expected rfc2136 or one of {', '.join(usable)}")
    found: type[Provider] = load_provider_module(name).Provider
    return found


def _options(provider: type[Provider], credentials: str) -> dict[str, str]:
    """Read lines of the form ``NAME=VALUE``."""
    parser = argparse.ArgumentParser()
    provider.configure_parser(parser)
    accepted = vars(parser.parse_args([]))
    options = {}
    for number, line in enumerate(credentials.splitlines(), 1):
        if line.strip() and not line.lstrip().startswith("#"):
            name, equals, value = line.partition("=")
            name = name.strip().lower().replace("-", "_")
            if not equals or name not in accepted:
                expected = f"expected NAME=VALUE with one of these names: {', '.join(accepted)}"
                raise SteeringError(Obstacle.INVALID, f"--credentials, line {number}: {expected}")
            options[name] = value.strip().strip("\"'")
    return options


class _Name:
    """The records of one name."""

    def __init__(self, provider: Provider, name: str, zone: str) -> None:
        self._provider = provider
        self._zone = zone
        self._name = name
        self._spelling = name
        self._ttl = 0

    def _list(self, kind: str) -> list[str]:
        records = self._provider.list_records(kind, self._spelling)
        if not records and self._spelling == self._zone and not isinstance(self._provider, Rfc2136):
            records = self._provider.list_records(kind, "@")  # some providers know the zone's apex only as this
            if records:
                self._spelling = "@"
        own = [
            record
            for record in records
            if record["type"] == kind and record["name"].lower().removeprefix("@.").rstrip(".") == self._name
        ]
        self._ttl = max([self._ttl, *(int(record.get("ttl") or 0) for record in own)])
        return [record["content"] for record in own]

    def _read(self) -> dict[str, str]:
        """The provider's spelling of each address, by its canonical form."""
        return {str(ip_address(text)): text for kind in _TYPES.values() for text in self._list(kind)}

    def update(self, healthy: tuple[str, ...], is_dry_run: bool) -> RecordSet:
        """Add what is missing, and remove another record only while the provider is seen to have all wanted ones."""
        current = self._read()
        if not current and self._list("CNAME"):
            raise SteeringError(
                Obstacle.INVALID, f"{self._name} is an alias (CNAME); hand over the name that it leads to"
            )
        wanted = wanted_records(current, healthy)
        change = RecordSet(self._name, tuple(sorted(current)), wanted, self._ttl)
        if is_dry_run:
            return change
        steps: set[tuple[bool, str]] = set()
        while differing := sorted((address in current, address) for address in current.keys() ^ set(wanted)):
            is_surplus, address = differing[0]
            if differing[0] in steps:
                raise SteeringError(Obstacle.UNAVAILABLE, f"the DNS provider has not applied a change of {self._name}")
            steps.add(differing[0])
            kind = _TYPES[ip_address(address).version]
            if is_surplus:
                self._provider.delete_record(None, kind, self._spelling, current[address])
            else:
                self._provider.create_record(kind, self._spelling, address)
            current = self._read()
        return change


def _update_name(job: DnsJob, name: str) -> RecordSet:
    settings = job.settings
    kind = provider_class(settings.provider)
    config = {"provider_name": settings.provider, "domain": settings.zones[name], "ttl": settings.ttl}
    resolver = ConfigResolver()  # type: ignore[no-untyped-call]
    provider = kind(resolver.with_dict({**config, settings.provider: _options(kind, job.credentials)}))
    provider.authenticate()
    try:
        return _Name(provider, name, settings.zones[name]).update(job.addresses, job.is_dry_run)
    finally:
        provider.cleanup()


def _failure(name: str, error: Exception) -> DnsResult:
    """Describe an error without its text, which may contain a URL with a credential."""
    if isinstance(error, SteeringError):
        return DnsResult(cause=error.cause, error=str(error))
    status = getattr(getattr(error, "response", None), "status_code", 0)
    if isinstance(error, AuthenticationError) or status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
        reason = "they have expired, lack a permission, or belong to an account without this zone"
        return DnsResult(cause=Obstacle.DENIED, error=f"the DNS provider rejects the credentials for {name}: {reason}")
    detail = f"status {status}" if status else type(error).__name__
    return DnsResult(
        cause=Obstacle.UNAVAILABLE, error=f"a request to the DNS provider about {name} has failed ({detail})"
    )


def update(job: DnsJob) -> DnsResult:
    """Update every name, even if one of them fails; the result is then the first failure."""
    records, failures = [], []
    for name in job.settings.zones:
        try:
            records.append(_update_name(job, name))
        except Exception as error:
            failures.append(_failure(name, error))
    return failures[0] if failures else DnsResult(records)
