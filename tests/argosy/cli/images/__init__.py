"""Tests of how the client builds, reads and sends images."""
