"""The actor runtime on Pykka: mailboxes, supervision, timers, ports and the simulator."""

from . import _aliases  # noqa: F401 - resolves the module paths of earlier releases
