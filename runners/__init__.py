"""Implements the ports with the real machine: processes, containers, disks and system images."""

import kernel._aliases  # noqa: F401 - resolves the module paths of earlier releases
