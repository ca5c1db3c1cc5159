"""Checks and makes the changes that commands of several subjects share.  It has no handlers."""
