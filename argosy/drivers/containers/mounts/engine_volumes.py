"""What the engine cannot do with its volumes.  Everything here blocks, and raises its errors and ``OSError``."""

from __future__ import annotations

import os
from contextlib import suppress

from ..engine.client import CHANGE_S_MAX, QUERY_S_MAX, Engine, Missing
from . import anchors


def exists(engine: Engine, volume: str) -> bool:
    """Whether the engine has a volume."""
    try:
        engine.volume(volume, create=False)
    except Missing:
        return False
    return True


def bound_folder(options: dict[str, str]) -> str:
    """The folder that a volume with these options binds; empty if it binds none."""
    return options.get("device", "") if {"bind", "rbind"} & {*options.get("o", "").split(",")} else ""


def data_folder(engine: Engine, volume: str) -> str:
    """The folder with a volume's data; empty if it does not exist, or is mounted only while a container runs."""
    try:
        info = engine.call(QUERY_S_MAX, lambda client: client.inspect_volume(volume))
    except Missing:
        return ""
    options = info.get("Options") or {}
    if info["Driver"] != "local":
        return ""
    return bound_folder(options) if options.get("device") else str(info["Mountpoint"])


def has_data(engine: Engine, volume: str) -> bool:
    """Whether a volume exists and has an entry; raises ``OSError`` if this host cannot see the engine's files."""
    try:
        path = engine.volume(volume, create=False)
    except Missing:
        return False
    if os.path.basename(path) not in os.listdir(os.path.dirname(path)):  # a renaming was interrupted
        os.mkdir(path)
    with os.scandir(path) as entries:
        return next(entries, None) is not None


def remove(engine: Engine, volume: str) -> None:
    """Remove a volume with its data, if it exists."""
    anchors.release(engine, volume)
    with suppress(Missing):
        engine.call(CHANGE_S_MAX, lambda client: client.remove_volume(volume))


def rename(engine: Engine, volume: str, name: str) -> bool:
    """Move the data of an unused volume into one that is missing or empty; returns whether that has data now.

    The data moves in one step that cannot replace other data, so this may be interrupted and repeated.
    """
    if has_data(engine, volume):
        old = engine.volume(volume, create=False)
        new = engine.volume(name, create=True)
        os.rename(old, new)
        os.mkdir(old)
        parent = os.open(os.path.dirname(new), os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(parent)
        finally:
            os.close(parent)
    remove(engine, volume)
    return has_data(engine, name)
