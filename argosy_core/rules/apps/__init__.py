"""Applications: their projects, namespaces and releases."""
