"""Imports the Docker library, which takes a tenth of a second, only when there is an engine.

Only machines on which an engine answers import this.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator

import docker.auth
import docker.errors
import docker.types
import requests
import urllib3

from .log_lines import ErrorFrame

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
#: What precedes a frame of output: its file descriptor and its size.
_FRAME_HEADER = struct.Struct(">BxxxL")
_STANDARD_ERROR = 2


class APIClient(docker.APIClient):
    """The library's client, which would not tell a frame of standard error from one of standard output."""

    def _multiplexed_response_stream_helper(self, response: requests.Response) -> Iterator[bytes]:
        """Yield the frames of a stream.  One that is cut off is left out, because it would pass for a line's end."""
        self._disable_socket_timeout(self._get_raw_response_socket(response))
        while len(header := response.raw.read(_FRAME_HEADER.size)) == _FRAME_HEADER.size:
            descriptor, size = _FRAME_HEADER.unpack(header)
            frame = response.raw.read(size) if size else b""
            if len(frame) < size:
                return
            if frame:
                yield ErrorFrame(frame) if descriptor == _STANDARD_ERROR else frame
