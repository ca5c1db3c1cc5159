"""Reads the settings of a local engine, and notices when it has restarted.  Everything here blocks."""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Mapping
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

import msgspec

from kernel.util.text import decode

from ...images.engine_disk import has_containerd_store

PID_FILE = Path("/run/docker.pid")
_DEFAULT_FILE = "/etc/docker/daemon.json"
_UCRED = struct.Struct("3i")


def engine_run(socket_path: str) -> list[tuple[int, int]]:
    """Return a value that changes when the engine restarts.  A socket that systemd has opened for it stays."""
    found = []
    for path in (socket_path, PID_FILE):
        with suppress(OSError):
            status = os.stat(path)
            found.append((status.st_ino, status.st_mtime_ns))
    return found


def read_settings(socket_path: str, info: Mapping[str, object]) -> dict[str, object]:
    """Return the engine's ``daemon.json``, completed by its arguments and its answer to ``/info``."""
    settings: dict[str, object] = {"log-opts": None}
    if arguments := _arguments(socket_path):
        with suppress(OSError, ValueError, msgspec.DecodeError):
            settings = _read_file(arguments)
    if isinstance(containerd := info.get("Containerd"), dict):  # The API has it from version 1.46 on.
        settings["containerd"] = containerd.get("Address")
    settings["log-driver"] = info.get("LoggingDriver")
    settings["userns-remap"] = "name=userns" in str(info.get("SecurityOptions"))
    settings["selinux-enabled"] = "name=selinux" in str(info.get("SecurityOptions"))
    settings["features"] = {"containerd-snapshotter": has_containerd_store(info)}
    return settings


def _read_file(arguments: list[str]) -> dict[str, object]:
    path = Path([_DEFAULT_FILE, *_values(arguments, "--config-file")][-1])
    text = decode(path.read_bytes()) if path.exists() else ""
    settings = msgspec.json.decode(text.strip() or "{}", type=dict[str, object])
    if given := _values(arguments, "--log-opt"):  # The engine refuses to have them in both places.
        settings["log-opts"] = dict(option.partition("=")[::2] for option in given)
    if given := _values(arguments, "--containerd"):
        settings["containerd"] = given[-1]
    return settings


def _values(arguments: list[str], option: str) -> list[str]:
    joined = [word.removeprefix(f"{option}=") for word in arguments if word.startswith(f"{option}=")]
    return joined + [value for word, value in pairwise(arguments) if word == option]


def _arguments(socket_path: str) -> list[str]:
    """Return the engine's command line, or nothing if this process cannot see it."""
    pids = []
    with suppress(OSError), socket.socket(socket.AF_UNIX) as client:
        client.setblocking(False)
        client.connect(socket_path)
        pids.append(_UCRED.unpack(client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size))[0])
    with suppress(OSError, ValueError):
        pids.append(int(PID_FILE.read_text()))
    for pid in pids:
        with suppress(OSError):
            arguments = Path(f"/proc/{pid}/cmdline").read_text(errors="replace").split("\0")
            if "dockerd" in Path(arguments[0]).name:
                return arguments
    return []
