"""Tests of argosy/drivers/processes."""
