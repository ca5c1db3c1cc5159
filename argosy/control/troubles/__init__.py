"""Finds a cluster's troubles: applies the rules of ``argosy_core/rules/troubles/`` to what a voter knows."""
