"""A command waits for a local host only while there is evidence that it is starting."""

from __future__ import annotations

import os
import time
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from argosy.cli import starting_host
from argosy.cli.session import ClientSession
from argosy.host.membership import lock_directory
from transport import local


@pytest.fixture
def sleeps(monkeypatch, tmp_path):
    """The pauses of a command, the third of which ends with an open socket."""
    made = []
    with ExitStack() as stack:

        def sleep(seconds):
            made.append(seconds)
            if len(made) == 3:
                stack.enter_context(local.bind(tmp_path / local.SOCKET_NAME)).listen()

        monkeypatch.setattr(starting_host, "time", SimpleNamespace(sleep=sleep, monotonic=time.monotonic))
        monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
        for module in (local, starting_host):
            monkeypatch.setattr(module, "MACHINE_SOCKET", tmp_path / local.SOCKET_NAME)
        monkeypatch.setattr(starting_host, "_DATA_DIRECTORY", tmp_path)
        monkeypatch.setattr(starting_host, "_SYSTEMD", tmp_path / "systemctl")
        yield made


@pytest.mark.parametrize("is_named", [False, True])
def test_it_waits_while_the_data_directory_is_locked(sleeps, tmp_path, is_named):
    endpoint = f"unix://{tmp_path / local.SOCKET_NAME}"
    os.close(lock_directory(tmp_path))
    ClientSession(endpoint=endpoint * is_named).client()
    assert not sleeps, "the host has ended"
    with os.fdopen(lock_directory(tmp_path)):
        ClientSession(endpoint=endpoint * is_named, timeout=0.0).client()
        assert not sleeps, "the time is up"
        session = ClientSession(endpoint=endpoint * is_named)
        session.client()
    assert len(sleeps) == 3 and session.endpoints == [endpoint]


@pytest.mark.parametrize(
    ("state", "result", "age_s", "waits"),
    [
        ("running", "success", 0, True),
        ("running", "success", 3600, False),
        ("auto-restart", "success", 3600, True),
        ("auto-restart", "exit-code", 0, False),
        ("dead", "success", 0, False),
    ],
)
def test_it_waits_for_a_service_that_has_not_taken_the_lock_yet(
    sleeps, tmp_path, monkeypatch, state, result, age_s, waits
):
    began = int((time.monotonic() - age_s) * 1e6)
    shown = f"SubState={state}\nResult={result}\nExecMainStartTimestampMonotonic={began}"
    (tmp_path / "systemctl").write_text(f"#!/bin/sh\necho '{shown}'\n")
    (tmp_path / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    ClientSession().client()
    assert (tmp_path / local.SOCKET_NAME).exists() == waits
