"""The options that name an ACME server, for ``ingress enable`` and ``machine add``."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import click

from argosy_core.rules.ingress.settings import AUTHORITY_CHARS_MAX, DIRECTORIES
from kernel.util.text_file import read_text

from ...session import USAGE, die

_LETSENCRYPT_TERMS = "https://letsencrypt.org/repository/"


def acme_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add ``--acme``, which the command gets as a URL, ``--acme-email`` and ``--acme-authority``."""
    for option in (
        click.option(
            "--acme-authority",
            type=click.Path(exists=True, dir_okay=False, path_type=Path),
            help="Verify the ACME server against the CA certificates in this PEM file, instead of the system's.",
        ),
        click.option("--acme-email", metavar="ADDRESS", help="The contact email address of the ACME account."),
        click.option(
            "--acme",
            metavar="URL",
            callback=lambda _context, _option, value: DIRECTORIES.get(value, value),
            help="Order certificates from this ACME directory, or from letsencrypt or letsencrypt-staging, and "
            "accept its terms of service; '' disables ACME.",
        ),
    ):
        command = option(command)
    return command


def read_authority(path: Path | None) -> str | None:
    """The content of ``--acme-authority``; exits if it cannot be used."""
    try:
        authority = read_text(str(path), AUTHORITY_CHARS_MAX) if path is not None else None
    except ValueError as error:
        die(f"--acme-authority {path}: {error}", USAGE)
    if authority == "":
        die(f"--acme-authority {path}: the file is empty", USAGE)
    return authority


def terms_of(directory: str) -> str:
    """A sentence that says which terms ``--acme`` accepts; the directory's URL has been checked."""
    if directory in DIRECTORIES.values():
        return f"--acme accepts the Subscriber Agreement of Let's Encrypt: {_LETSENCRYPT_TERMS}"
    return f"--acme accepts the terms of service of {urlsplit(directory).hostname}; see termsOfService in {directory}"
