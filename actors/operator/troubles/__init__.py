"""Finds a cluster's troubles: applies the rules of ``fleet/troubles/`` to what a voter knows."""
