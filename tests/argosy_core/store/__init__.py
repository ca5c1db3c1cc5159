"""Tests of the replicated store: Raft, its files, and the data model."""
