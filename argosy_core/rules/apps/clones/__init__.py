"""Sealed, expiring copies of applications (docs/decisions/clones.md#a-clone-is-an-application)."""
