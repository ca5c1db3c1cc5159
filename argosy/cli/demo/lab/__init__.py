"""Machines that are made of namespaces, for demos, tests and benchmarks."""
