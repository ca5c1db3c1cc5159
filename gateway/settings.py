"""What the flags of the executable ``etcd`` can change about the gateway.  A host has the defaults."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ApiSettings:
    """The limits and times of etcd's APIs, with etcd's defaults."""

    #: seconds for which a token is valid
    token_s: float = 300.0
    #: seconds between the progress notifications of a watch
    progress_s: float = 600.0
