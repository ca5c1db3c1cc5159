"""The flags of TLS."""

from __future__ import annotations

from .values import Flag, Kind

FLAGS: tuple[Flag, ...] = ()

_NO_TLS = "this executable has no TLS"
REFUSED: tuple[Flag, ...] = (
    *(
        Flag(name, Kind.TEXT, "", _NO_TLS)
        for name in (
            "cert-file key-file trusted-ca-file client-cert-file client-key-file client-crl-file "
            "client-cert-allowed-hostname peer-cert-file peer-key-file peer-trusted-ca-file peer-client-cert-file "
            "peer-client-key-file peer-crl-file peer-cert-allowed-cn peer-cert-allowed-hostname cipher-suites "
            "tls-max-version"
        ).split()
    ),
    *(
        Flag(name, Kind.BOOLEAN, "false", _NO_TLS)
        for name in (
            "client-cert-auth auto-tls peer-client-cert-auth peer-auto-tls peer-skip-client-san-verification"
        ).split()
    ),
    Flag("tls-min-version", Kind.TEXT, "TLS1.2", _NO_TLS),
    Flag("self-signed-cert-validity", Kind.NUMBER, "1", _NO_TLS),
)
