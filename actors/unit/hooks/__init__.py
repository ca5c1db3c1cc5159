"""Hooks: the steps that prepare a run of a unit and clean up after it."""
