"""Keeps a busy host's lease and term, without its actors; see docs/decisions/45-stand-in.md."""
