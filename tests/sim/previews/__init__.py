"""Previews: clones with a protected URL, which CI makes for pull requests."""
