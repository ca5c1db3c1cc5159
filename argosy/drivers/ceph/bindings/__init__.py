"""The helper process: the system's Python with Ceph's bindings.  It imports nothing else of Argosy."""
