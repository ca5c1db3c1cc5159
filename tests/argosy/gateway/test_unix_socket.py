"""The host's Unix socket is bound through a descriptor of its folder, whose number is free again afterwards."""

from __future__ import annotations

import os
import socket
from contextlib import ExitStack

import uvloop

from argosy.gateway.http import server
from transport.local import bind, short_path


def test_it_opens_although_another_thread_has_given_that_number_to_a_file(tmp_path, monkeypatch):
    def bind_and_open_file(path):
        listening = bind(path)
        file = stack.enter_context(open(os.devnull))
        assert listening.getsockname() == f"/proc/self/fd/{file.fileno()}/host.sock"
        return listening

    async def listen():
        http = server.HttpServer(print)
        stack.callback(http.close)
        with stack:
            await http.listen_unix(tmp_path / "host.sock")
            with socket.socket(socket.AF_UNIX) as client, short_path(tmp_path / "host.sock") as address:
                assert client.connect_ex(address) == 0

    stack = ExitStack()
    monkeypatch.setattr(server, "bind", bind_and_open_file)
    uvloop.run(listen())
