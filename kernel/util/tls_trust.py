"""The settings with which a client verifies a server whose certificate the operator has made."""

from __future__ import annotations

import ssl

lazy from urllib3.util import ssl_


def client_context(authorities: str | None = None) -> ssl.SSLContext:
    """Return a context that verifies the chain and the name, against a file of authorities or the system's.

    Python would also demand extensions that private authorities often omit, and that Docker and etcd do without.
    """
    return _without_strictness(ssl.create_default_context(cafile=authorities))


def _without_strictness(context: ssl.SSLContext) -> ssl.SSLContext:
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def apply_to_libraries() -> None:
    """Make libraries that accept no context, such as apprise, verify as :func:`client_context` does.

    This changes the defaults of the whole process, so it is only for one that does nothing else.
    """
    create = ssl.create_default_context
    vars(ssl)["create_default_context"] = lambda *args, **kwargs: _without_strictness(create(*args, **kwargs))
    vars(ssl_)["VERIFY_X509_STRICT"] = ssl.VERIFY_DEFAULT
