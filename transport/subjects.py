"""Reads whom a verified certificate is for, from what ``SSLObject.getpeercert`` returns.  Pure."""

from __future__ import annotations

from typing import Any
lazy from ipaddress import IPv4Address, IPv6Address, ip_address

from msgspec import Struct


class Subject(Struct, frozen=True):
    """The holder of a certificate."""

    common_name: str
    dns_names: tuple[str, ...]
    addresses: tuple[IPv4Address | IPv6Address, ...]
    serial: int
    #: whether the authority of an Argosy cluster signed it: then it belongs to a machine or an operator
    is_of_cluster: bool

    @property
    def names(self) -> str:
        """Its subject alternative names, for a message."""
        return ", ".join((*self.dns_names, *map(str, self.addresses))) or "no host"

    def is_for(self, host: str) -> bool:
        """Whether a subject alternative name matches an IP address or a host name (RFC 9525, section 6)."""
        if (address := _address(host)) is not None:
            return address in self.addresses
        name = host.lower().rstrip(".")
        label, _, parent = name.partition(".")
        return name in self.dns_names or bool(label and parent and f"*.{parent}" in self.dns_names)

    def wrong_host(self, host: str) -> str:
        """Why it is not for a host that was dialed; empty if it is.  Members store localhost as 127.0.0.1."""
        is_right = self.is_for(host) or (host == "127.0.0.1" and self.is_for("localhost"))
        return "" if is_right else f"the certificate at {host} is for {self.names}"


def subject_of(certificate: Any) -> Subject | None:
    """None if the other side has sent no certificate, or it was not verified."""
    if not certificate:
        return None
    subject, issuer = (
        dict(pair for part in certificate.get(key, ()) for pair in part) for key in ("subject", "issuer")
    )
    names = certificate.get("subjectAltName", ())
    addresses = (_address(value.strip()) for kind, value in names if kind == "IP Address")
    return Subject(
        subject.get("commonName", ""),
        tuple(value.lower().rstrip(".") for kind, value in names if kind == "DNS"),
        tuple(address for address in addresses if address is not None),
        int(certificate["serialNumber"], 16),
        (issuer.get("organizationName"), issuer.get("organizationalUnitName")) == ("argosy", "authority"),
    )


def _address(text: str) -> IPv4Address | IPv6Address | None:
    try:
        address = ip_address(text.partition("%")[0])
    except ValueError:
        return None
    return address.ipv4_mapped or address if isinstance(address, IPv6Address) else address
