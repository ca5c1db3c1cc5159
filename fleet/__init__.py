"""The rules of the cluster's init system, without I/O: unit files, placement, rollouts and updates."""

import kernel._aliases  # noqa: F401 - resolves the module paths of earlier releases
