"""The shim: a small program that is the parent of one unit's processes, and outlives the host process.

The host sends it commands over a Unix socket. The shim starts them (``child.py``), writes their output to the
unit's log, and reports their exits. It also stops an exclusive unit if the machine's lease is not renewed in time,
even when the host process hangs or is dead (``enforcer.py``). If the shim dies, its parent takes over
(``guard.py``). The shim starts with ``python -I -S``, so all that it imports may need only the standard library.
Read ``shim.py`` first. The host's side is in ``../processes/``.
"""
