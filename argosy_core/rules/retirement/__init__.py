"""The retirement of a working machine: its record, and the decisions about what must leave it first."""
