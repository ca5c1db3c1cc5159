"""The shim: a small program that is the parent of one unit's processes, and outlives the host process."""
