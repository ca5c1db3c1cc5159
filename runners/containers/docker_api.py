"""Imports the Docker library, which takes a tenth of a second, only when there is an engine.

Only machines on which an engine answers import this.
"""

from __future__ import annotations

import docker.auth
import docker.errors
import docker.types
import requests
import urllib3
from docker import APIClient

__all__ = [
    "BROKEN",
    "APIClient",
    "APIError",
    "CancellableStream",
    "DockerException",
    "StreamParseError",
    "encode_header",
]

APIError = docker.errors.APIError
DockerException = docker.errors.DockerException
StreamParseError = docker.errors.StreamParseError
CancellableStream = docker.types.CancellableStream
encode_header = docker.auth.encode_header
#: Errors of a connection to the engine.
BROKEN = (requests.RequestException, urllib3.exceptions.HTTPError, OSError)
