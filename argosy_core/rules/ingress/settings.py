"""Checks the settings of ``argosy ingress enable``."""

from __future__ import annotations

import re
from collections.abc import Mapping
from urllib.parse import urlsplit

from .records import IngressConfig

#: The most pairs of metadata, the characters of a URL or an address, and those of the authorities of an ACME server.
METADATA_MAX = 32
TEXT_CHARS_MAX = 500
AUTHORITY_CHARS_MAX = 64 * 1024
#: The ACME directories that have a name.
DIRECTORIES = {
    "letsencrypt": "https://acme-v02.api.letsencrypt.org/directory",
    "letsencrypt-staging": "https://acme-staging-v02.api.letsencrypt.org/directory",
}
_PAIR = re.compile(r"[A-Za-z0-9_.-]{1,64}=[A-Za-z0-9_.:/@+-]{1,200}")
_EMAIL = re.compile(r"[A-Za-z0-9._+=-]+@[A-Za-z0-9.-]+")
_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----")


def check_settings(config: IngressConfig) -> None:
    """Raise ``ValueError`` with the option that is wrong."""
    if len(config.machine_metadata) > METADATA_MAX:
        raise ValueError(f"--machine-metadata: at most {METADATA_MAX} pairs")
    for pair in config.machine_metadata:
        if not _PAIR.fullmatch(pair):
            raise ValueError(f"--machine-metadata: {pair[:80]!r} is not KEY=VALUE of letters, digits and _ . : / @ + -")
    if config.acme and not _is_https_url(config.acme):
        raise ValueError(f"--acme: {config.acme[:80]!r} is not the https:// URL of an ACME directory, or letsencrypt")
    if config.acme_email and (len(config.acme_email) > TEXT_CHARS_MAX or not _EMAIL.fullmatch(config.acme_email)):
        raise ValueError(f"--acme-email: {config.acme_email[:80]!r} is not an email address")
    authority = config.acme_authority
    if authority and (len(authority) > AUTHORITY_CHARS_MAX or not _CERTIFICATE.search(authority)):
        raise ValueError(
            f"--acme-authority: not a file of at most {AUTHORITY_CHARS_MAX} bytes with certificates in PEM"
        )
    if "PRIVATE KEY" in authority:
        raise ValueError("--acme-authority: the file contains a private key; give only the certificates")


def is_selected(config: IngressConfig, metadata: Mapping[str, str]) -> bool:
    """Whether a machine should have an ingress.  As in MachineMetadata=, any of the values of a key is accepted."""
    keys = (pair.partition("=")[0] for pair in config.machine_metadata)
    return all(f"{key}={metadata.get(key, '')}" in config.machine_metadata for key in keys)


def _is_https_url(text: str) -> bool:
    if len(text) > TEXT_CHARS_MAX or not re.fullmatch(r"[!-~]+", text):
        return False
    try:
        url = urlsplit(text)
        return url.scheme == "https" and bool(url.hostname) and url.username is None and url.port != 0
    except ValueError:
        return False
