"""Replicated storage: its records, and the decisions about its servers and volumes."""
