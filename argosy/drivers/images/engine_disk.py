"""Finds the directory in which a container engine keeps its images."""

from __future__ import annotations

import os
import tomllib
from collections.abc import Mapping
from pathlib import Path

#: The settings of the machine's own containerd, and its default for ``root``.
CONTAINERD_SETTINGS = Path("/etc/containerd/config.toml")
CONTAINERD_ROOT = "/var/lib/containerd"


def has_containerd_store(info: Mapping[str, object]) -> bool:
    """Return whether an engine that gives this answer to ``/info`` leaves its images to containerd."""
    return "io.containerd.snapshotter" in str(info.get("DriverStatus"))


def image_directory(info: Mapping[str, object]) -> str:
    """The directory, from the engine's answer to ``/info``.

    With the containerd image store, ``data-root`` has the images only if the engine has started its own containerd.
    """
    root = str(info["DockerRootDir"])
    if not has_containerd_store(info):
        return root
    containerd = info.get("Containerd")  # since version 1.46 of the API
    if isinstance(containerd, dict) and containerd.get("Address"):
        is_own = str(containerd["Address"]).endswith("docker/containerd/containerd.sock")
    else:
        is_own = os.path.isdir(f"{root}/containerd/daemon")
    if is_own:
        return root
    try:
        return str(tomllib.loads(CONTAINERD_SETTINGS.read_text()).get("root") or CONTAINERD_ROOT)
    except OSError, ValueError:
        return CONTAINERD_ROOT
