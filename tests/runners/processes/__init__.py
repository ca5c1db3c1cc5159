"""Tests of runners/processes."""
