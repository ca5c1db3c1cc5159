"""The zones of the providers that have a test.

Lexicon authenticates and sends the requests.  Its own records lack the providers' flags, and confuse names at the apex
and names that end with the zone's, so these classes read and write the providers' fields.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import msgspec
from lexicon._private.providers import hetzner
from lexicon.interfaces import Provider

from argosy_core.rules.steering.ports import Obstacle, SteeringError
from argosy_core.rules.steering.records import DnsSettings

from .clouds import PAGES_MAX
from .zones import OVERRIDE, Entry, Zone

_PAGE_SIZE = 100


def _pages() -> Iterator[int]:
    yield from range(1, PAGES_MAX + 1)
    raise SteeringError(
        Obstacle.INVALID, f"the zone has more than {PAGES_MAX} pages of records; delegate a smaller one"
    )


def _flags(row: Mapping[str, Any], *names: str) -> bytes:
    return msgspec.json.encode({name: row[name] for name in names if row.get(name)}, order="sorted")


def _quoted(kind: str, content: str) -> str:
    return f'"{content}"' if kind == "TXT" else content


class _ApiZone(Zone):
    """A zone whose provider's API is known."""

    _provider: Any  # Lexicon's providers have no annotations

    def entries(self) -> list[Entry]:
        return list(self._list(None))

    def find(self, name: str, *kinds: str) -> list[Entry]:
        return [entry for entry in self._list(name) if entry.name == name and entry.kind in kinds]

    def delete(self, entry: Entry) -> None:
        self._provider.delete_record(entry.id)

    def _list(self, name: str | None) -> Iterator[Entry]:
        """Yield at least the records of a name, or all of them."""
        raise NotImplementedError

    def _label(self, name: str, apex: str = "@") -> str:
        return apex if name == self.origin else name.removesuffix(f".{self.origin}")

    def _name(self, label: str) -> str:
        return self.origin if label in ("", "@") else f"{label.lower()}.{self.origin}"

    def _from_row(self, row: Mapping[str, Any]) -> Entry:
        """Read the form that DigitalOcean, Scaleway and Vultr share."""
        flags = _flags(row, "priority", "comment")
        return Entry(self._name(row["name"]), row["type"], row["data"], row["ttl"] or 0, str(row["id"]), flags)


class _Cloudflare(_ApiZone):
    """A new record is proxied only on request."""

    #: The TTL that stands for "automatic", which every proxied record has.
    _AUTOMATIC = 1

    def _list(self, name: str | None) -> Iterator[Entry]:
        for page in _pages():
            answer = self._provider._get(self._url, {"name": name, "page": page, "per_page": _PAGE_SIZE})
            for row in answer["result"]:
                flags = _flags(row, "proxied", "comment", "tags", "settings", "priority")
                yield Entry(row["name"].lower(), row["type"], row["content"], row["ttl"], row["id"], flags)
            if page >= answer["result_info"]["total_pages"]:
                return

    def add(self, name: str, kind: str, content: str, siblings: Sequence[Entry] = ()) -> None:
        flags: dict[str, object] = {}
        for sibling in siblings:
            flags |= msgspec.json.decode(sibling.flags)
        ttl = self._AUTOMATIC if flags.get("proxied") else self._settings.ttl
        self._provider._post(self._url, {"type": kind, "name": name, "content": content, "ttl": ttl, **flags})

    @property
    def _url(self) -> str:
        return f"/zones/{self._provider.domain_id}/dns_records"


class _DigitalOcean(_ApiZone):
    def _list(self, name: str | None) -> Iterator[Entry]:
        for page in _pages():
            answer = self._provider._get(f"/domains/{self.origin}/records", {"page": page, "per_page": 2 * _PAGE_SIZE})
            yield from map(self._from_row, answer["domain_records"])
            if "next" not in answer.get("links", {}).get("pages", {}):
                return

    def add(self, name: str, kind: str, content: str, siblings: Sequence[Entry] = ()) -> None:
        row = {"type": kind, "name": self._label(name), "data": content, "ttl": self._settings.ttl}
        self._provider._post(f"/domains/{self.origin}/records", row)


class _Hetzner(_ApiZone):
    """The values of one name and type form a set, which has one TTL.  A value is its own ID there."""

    _TTL_S_MIN = 60

    def _list(self, name: str | None) -> Iterator[Entry]:
        for page in _pages():
            query = {"name": name and self._label(name), "page": page, "per_page": _PAGE_SIZE // 2}
            answer = self._provider._get(f"/{self._provider.domain_id}/rrsets", query)
            for row in answer["rrsets"]:
                for record in row["records"]:
                    yield Entry(self._name(row["name"]), row["type"], record["value"], row["ttl"] or 0)
            if not answer["meta"]["pagination"]["next_page"]:
                return

    def add(self, name: str, kind: str, content: str, siblings: Sequence[Entry] = ()) -> None:
        is_new_set = all(sibling.kind != kind for sibling in siblings)
        ttl = {"ttl": max(self._settings.ttl, self._TTL_S_MIN)} if is_new_set else {}
        self._act("add_records", name, kind, {"records": [{"value": _quoted(kind, content)}], **ttl})

    def delete(self, entry: Entry) -> None:
        self._act("remove_records", entry.name, entry.kind, {"records": [{"value": entry.content}]})

    def _act(self, action: str, name: str, kind: str, body: Mapping[str, object]) -> None:
        url = f"/{self._provider.domain_id}/rrsets/{self._label(name)}/{kind}/actions/{action}"
        self._provider._wait_for_action(self._provider._post(url, body)["action"])


class _Namecheap(_ApiZone):
    """The zone can only be replaced as a whole, by a request that cannot express every kind of record."""

    #: The name of each field in a request, by its name in a listing.
    _FIELDS = (
        ("Name", "HostName"),
        ("Type", "RecordType"),
        ("Address", "Address"),
        ("MXPref", "MXPref"),
        ("TTL", "TTL"),
    )

    def check_safety(self) -> None:
        if not self._settings.trust_provider:
            raise SteeringError(
                Obstacle.INVALID,
                "namecheap can only replace a whole zone, which may lose its SRV records and the setting for dynamic "
                f"DNS, so Argosy changes nothing there; {OVERRIDE}",
            )

    def _list(self, name: str | None) -> Iterator[Entry]:
        hosts, _ = self._read()
        for host in hosts:
            flags = _flags(host, "MXPref") if host["Type"] == "MX" else b"{}"
            yield Entry(
                self._name(host["Name"]), host["Type"], host["Address"], int(host["TTL"]), host["HostId"], flags
            )

    def add(self, name: str, kind: str, content: str, siblings: Sequence[Entry] = ()) -> None:
        hosts, email_type = self._read()
        new = {"Name": self._label(name), "Type": kind, "Address": content, "TTL": str(self._settings.ttl)}
        self._write([*hosts, new], email_type)

    def delete(self, entry: Entry) -> None:
        hosts, email_type = self._read()
        self._write([host for host in hosts if host["HostId"] != entry.id], email_type)

    def _read(self) -> tuple[list[dict[str, str]], str]:
        """Return the records, and the zone's setting for mail, which a replacement must repeat."""
        result = self._call("getHosts", {}).find(".//{*}DomainDNSGetHostsResult")
        return [host.attrib for host in result], result.get("EmailType", "")

    def _write(self, hosts: Sequence[Mapping[str, str]], email_type: str) -> None:
        self.check_safety()
        fields = {"EmailType": email_type} if email_type else {}
        for (number, host), (listed, sent) in itertools.product(enumerate(hosts, 1), self._FIELDS):
            if listed in host:
                fields[f"{sent}{number}"] = host[listed]
        self._call("setHosts", fields)

    def _call(self, command: str, fields: Mapping[str, str]) -> Any:
        label, _, suffix = self.origin.partition(".")
        return self._provider.client.call(f"namecheap.domains.dns.{command}", {"SLD": label, "TLD": suffix, **fields})


class _Rfc2136(_ApiZone):
    """An update names the exact record."""

    #: Addresses from the ranges for documentation, by type, which no machine has.
    _UNUSED = (("A", "192.0.2.0"), ("AAAA", "2001:db8::"))

    def entries(self) -> list[Entry]:
        return [self._entry(record) for record in self._provider.transfer()]

    def find(self, name: str, *kinds: str) -> list[Entry]:
        found = [self._entry(record) for kind in kinds for record in self._provider.list_records(kind, name)]
        return [entry for entry in found if entry.name == name and entry.kind in kinds]

    def delete(self, entry: Entry) -> None:
        self._provider.delete_record(None, entry.kind, entry.name, entry.content)

    def prove_access(self, names: Sequence[str]) -> None:
        """Delete absent addresses.  Unlike a TXT record, that suits a key that is limited to these names."""
        for name in names:
            present = self.find(name, "A", "AAAA")
            kinds = {entry.kind for entry in present} or {"A"}
            for kind, address in self._UNUSED:
                if kind in kinds and all(entry.content != address for entry in present):
                    self.delete(Entry(name, kind, address))


class _Scaleway(_ApiZone):
    """Every name is relative, even one that ends with the zone's."""

    def _list(self, name: str | None) -> Iterator[Entry]:
        count = 0
        for page in _pages():
            answer = self._provider._get(self._provider._records_url(), {"page": page, "page_size": _PAGE_SIZE})
            yield from map(self._from_row, answer["records"])
            count += len(answer["records"])
            if count >= answer["total_count"]:
                return

    def add(self, name: str, kind: str, content: str, siblings: Sequence[Entry] = ()) -> None:
        row = {"type": kind, "name": self._label(name, apex=""), "data": content, "ttl": self._settings.ttl}
        for sibling in siblings:
            row |= msgspec.json.decode(sibling.flags)
        self._provider._patch(self._provider._records_url(), {"changes": [{"add": {"records": [row]}}]})


class _Vultr(_ApiZone):
    def _list(self, name: str | None) -> Iterator[Entry]:
        cursor = None
        for _ in _pages():
            answer = self._provider._get(f"/domains/{self.origin}/records", {"cursor": cursor, "per_page": _PAGE_SIZE})
            yield from map(self._from_row, answer["records"])
            if not (cursor := answer["meta"]["links"]["next"]):
                return

    def add(self, name: str, kind: str, content: str, siblings: Sequence[Entry] = ()) -> None:
        row = {"type": kind, "name": self._label(name, apex=""), "data": _quoted(kind, content)}
        self._provider._post(f"/domains/{self.origin}/records", {**row, "ttl": self._settings.ttl, "priority": 0})


ZONES: Mapping[str, type[Zone]] = {
    "cloudflare": _Cloudflare,
    "digitalocean": _DigitalOcean,
    "hetzner": _Hetzner,
    "namecheap": _Namecheap,
    "rfc2136": _Rfc2136,
    "scaleway": _Scaleway,
    "vultr": _Vultr,
}


def zone_at(provider: Provider, settings: DnsSettings) -> Zone:
    """Return the zone of a provider that has authenticated."""
    if isinstance(provider, hetzner.Provider):
        provider = provider._hetzner_impl
        if isinstance(provider, hetzner.HetznerDns):  # the token is for Hetzner's former API
            return Zone(provider, settings)
    return ZONES.get(settings.provider, Zone)(provider, settings)
