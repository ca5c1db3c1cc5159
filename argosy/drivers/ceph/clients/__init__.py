"""Mounts replicated volumes.  Only child processes touch a mount or its device, since either can hang."""
