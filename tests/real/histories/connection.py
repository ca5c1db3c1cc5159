"""A blocking gRPC client.  Unlike grpcio, it never repeats a call, and connects in its thread's network namespace."""

from __future__ import annotations

import socket
from collections import deque
from typing import Any
from urllib.parse import unquote

import h2.connection
import h2.events
import h2.exceptions

from argosy.gateway.grpc.framing import framed
from argosy.gateway.grpc.protobuf import CLASSES
from argosy.gateway.v3.messages import SERVICES

from ..members import Members

_PREFIX_BYTES = 5


class StatusError(Exception):
    """The server has ended a call with an error."""


class Connection:
    """One call at a time.  After an :class:`OSError`, only a stream that has timed out can go on."""

    def __init__(self, members: Members, number: int, seconds: float) -> None:
        host, port = members.address(number)
        self._authority = f"{host}:{port}"
        with socket.create_connection((host, port), seconds) as plain:
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._socket = members.machines.grpc.wrap_socket(plain, server_hostname=host)
        self._h2 = h2.connection.H2Connection()
        self._h2.initiate_connection()
        self._stream = 0
        self._types: tuple[Any, ...] = ()
        self._data = bytearray()
        self._events: deque[h2.events.Event] = deque()

    def close(self) -> None:
        self._socket.close()

    def call(self, service: str, method: str, request: dict[str, Any], seconds: float) -> Any:
        """A unary call; its response."""
        self.open(service, method)
        self.send(request, is_last=True)
        response = self.receive(seconds)
        assert response is not None and self.receive(seconds) is None, f"{method} must have one response"
        return response

    def open(self, service: str, method: str) -> None:
        """Begin a call."""
        found = SERVICES[f"etcdserverpb.{service}"][method]
        self._types = CLASSES[found.request], CLASSES[found.response]
        self._stream = self._h2.get_next_available_stream_id()
        target = {":scheme": "https", ":authority": self._authority, ":path": f"/etcdserverpb.{service}/{method}"}
        headers = {":method": "POST", **target, "content-type": "application/grpc", "te": "trailers"}
        try:
            self._h2.send_headers(self._stream, list(headers.items()))
        except h2.exceptions.ProtocolError as error:  # after GOAWAY
            raise ConnectionResetError(error) from None

    def send(self, request: dict[str, Any], is_last: bool = False) -> None:
        try:
            self._h2.send_data(self._stream, framed(self._types[0](**request).SerializeToString()), is_last)
        except h2.exceptions.ProtocolError as error:  # the server has ended the stream
            raise ConnectionResetError(error) from None
        self._socket.sendall(self._h2.data_to_send())

    def receive(self, seconds: float) -> Any:
        """The next response; None if the call has ended well."""
        self._socket.settimeout(seconds)
        while len(self._data) < (end := _PREFIX_BYTES + int.from_bytes(self._data[1:_PREFIX_BYTES])):
            match event := self._next_event():
                case h2.events.DataReceived():
                    self._data += event.data
                    self._h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
                case h2.events.ResponseReceived() | h2.events.TrailersReceived():
                    headers = dict(event.headers)
                    if headers.get(b"grpc-status") == b"0":
                        return None
                    if b"grpc-status" in headers:
                        raise StatusError(unquote(headers.get(b"grpc-message", b"")))
                case h2.events.StreamReset(stream_id=self._stream) | h2.events.ConnectionTerminated():
                    raise ConnectionResetError(event)
        response = self._types[1].FromString(bytes(self._data[_PREFIX_BYTES:end]))
        del self._data[:end]
        return response

    def _next_event(self) -> h2.events.Event:
        while not self._events:
            if pending := self._h2.data_to_send():
                self._socket.sendall(pending)
            data = self._socket.recv(65536)
            if not data:
                raise ConnectionResetError("the server has closed the connection")
            self._events += self._h2.receive_data(data)
        return self._events.popleft()
