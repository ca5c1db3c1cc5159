"""The clients of replicated volumes, against a Ceph that runs without Argosy."""
