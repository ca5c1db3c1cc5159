"""Tests of the clients of clouds and DNS providers."""
