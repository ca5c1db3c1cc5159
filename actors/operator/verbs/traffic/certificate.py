"""Verbs about the certificates of the ingress."""

from __future__ import annotations

from ...arguments import Arguments
from ...verb import Verb


class AddArguments(Arguments, frozen=True):
    """``pem``: a certificate, its chain and its key; ``name``: by default its first host name.

    ``force``: replace a certificate of that name even if some of its routes lose it.
    """

    pem: bytes
    name: str = ""
    force: bool = False


class CertificateArguments(Arguments, frozen=True):
    """A certificate, as ``SOURCE/NAME`` or by its name alone."""

    name: str


class AuthorityArguments(Arguments, frozen=True):
    """``replace``: discard the authority first."""

    replace: bool = False


LIST = Verb("certificate.list", Arguments)
ADD = Verb("certificate.add", AddArguments)
REMOVE = Verb("certificate.remove", CertificateArguments)
RENEW = Verb("certificate.reissue", CertificateArguments)  # certificate.renew is for hosts and clients
AUTHORITY = Verb("certificate.authority", AuthorityArguments)
