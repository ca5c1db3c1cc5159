"""Changes A and AAAA records through Lexicon.  These functions block, without a time limit."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from http import HTTPStatus
from ipaddress import ip_address

# Lexicon's public client would download the list of public suffixes, to guess the zone that is already known here.
from lexicon._private.discovery import find_missing_extras, find_providers, load_provider_module
from lexicon.config import ConfigResolver
from lexicon.exceptions import AuthenticationError
from lexicon.interfaces import Provider
from tldextract import tldextract

from argosy_core.rules.steering.dns import wanted_records
from argosy_core.rules.steering.ports import DnsJob, Obstacle, RecordSet, SteeringError

from .provider_zones import zone_at
from .providers import DnsResult
from .rfc2136 import Rfc2136
from .zone_audit import ZoneAudit
from .zones import Entry, Zone

#: Lexicon's providers that guess another provider, edit a local file, or are replaced by ``rfc2136``.
_UNSUITABLE = ("auto", "localzone", "ddns")
_TYPES = {4: "A", 6: "AAAA"}


def provider_class(name: str) -> type[Provider]:
    """The class for the value of ``--provider``."""
    if name == "rfc2136":
        return Rfc2136
    known = [one for one in find_providers() if one not in _UNSUITABLE]
    if name not in known or find_missing_extras(name):
        usable = [one for one in known if not find_missing_extras(one)]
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


def _addresses(zone: Zone, name: str) -> dict[Entry, str]:
    """Return a name's address records, each with the canonical form of its address."""
    return {entry: str(ip_address(entry.content)) for entry in zone.find(name, *_TYPES.values())}


class _Name:
    """The address records of one name.  They are read again after each change, because only a listing proves one."""

    def __init__(self, zone: Zone, name: str, healthy: tuple[str, ...]) -> None:
        self._zone = zone
        self._name = name
        self._current = _addresses(zone, name)
        if not self._current and zone.find(name, "CNAME"):
            raise SteeringError(Obstacle.INVALID, f"{name} is an alias (CNAME); hand over the name that it leads to")
        self._originals = list(self._current)
        self._errors: list[Exception] = []
        before = tuple(sorted(set(self._current.values())))
        ttl = max((entry.ttl for entry in self._current), default=0)
        self.change = RecordSet(name, before, wanted_records(before, healthy), ttl)

    def apply(self) -> None:
        """Add what is missing.  Even if that fails, delete each surplus record that a wanted one stands in for."""
        self._add_missing()
        after_additions = set(self._current.values())
        for surplus in [address for address in self._current.values() if address not in self.change.after]:
            served = {entry.kind for entry, address in self._current.items() if address in self.change.after}
            entry = next((entry for entry, address in self._current.items() if address == surplus), None)
            if entry is not None and entry.kind in served:
                self._attempt(partial(self._zone.delete, entry))
        if set(self._current.values()) != after_additions:
            self._add_missing()  # A deletion may have made room, or have taken too much.
        if set(self._current.values()) != set(self.change.after):
            ignored = SteeringError(Obstacle.UNAVAILABLE, f"the DNS provider has not applied a change of {self._name}")
            raise self._errors[0] if self._errors else ignored

    def _add_missing(self) -> None:
        for address in self.change.after:
            if address not in self._current.values():
                kind = _TYPES[ip_address(address).version]
                self._attempt(partial(self._zone.add, self._name, kind, address, self._originals))

    def _attempt(self, write: Callable[[], None]) -> None:
        try:
            write()
        except Exception as error:
            self._errors.append(error)
        self._current = _addresses(self._zone, self._name)


@contextmanager
def _opened(job: DnsJob, origin: str) -> Iterator[Zone]:
    settings = job.settings
    # Some providers would download the list of public suffixes.  The library's own copy will do.
    tldextract.TLD_EXTRACTOR = tldextract.TLDExtract(cache_dir=None, suffix_list_urls=())
    kind = provider_class(settings.provider)
    config = {"provider_name": settings.provider, "domain": origin, "ttl": settings.ttl}
    resolver = ConfigResolver()  # type: ignore[no-untyped-call]
    provider = kind(resolver.with_dict({**config, settings.provider: _options(kind, job.credentials)}))
    provider.authenticate()
    try:
        yield zone_at(provider, settings)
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


class _Update:
    """One job, in which a failure for one name or zone does not hold up the others."""

    def __init__(self, job: DnsJob) -> None:
        self._job = job
        self._records: dict[str, RecordSet] = {}
        self._failures: list[DnsResult] = []

    def run(self) -> DnsResult:
        zones = self._job.settings.zones
        for origin in dict.fromkeys(zones.values()):
            with self._noting_failure(origin), _opened(self._job, origin) as zone:
                self._update_zone(zone, [name for name in zones if zones[name] == origin])
        if self._failures:
            return max(self._failures, key=lambda failure: failure.cause is Obstacle.DAMAGED)
        return DnsResult([self._records[name] for name in zones])

    def _update_zone(self, zone: Zone, names: list[str]) -> None:
        audit = ZoneAudit(zone, names)
        with self._noting_failure(zone.origin):
            zone.check_safety()
        for name in names:
            with self._noting_failure(name):
                records = _Name(zone, name, self._job.addresses)
                self._records[name] = records.change
                if records.change.before != records.change.after and not self._job.is_dry_run:
                    audit.begin()
                    records.apply()
        if self._job.proves_access and not self._failures:
            audit.begin()
            with self._noting_failure(f"a test record in {zone.origin}"):
                zone.prove_access(names)
        with self._noting_failure(zone.origin):
            audit.finish()

    @contextmanager
    def _noting_failure(self, subject: str) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            self._failures.append(_failure(subject, error))


def update(job: DnsJob) -> DnsResult:
    """Update every name, even if one of them fails.  The result is then any damage, or else the first failure."""
    return _Update(job).run()
