"""Executes operators' commands on a host: arguments, rights and the audit log."""
