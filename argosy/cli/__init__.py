"""The programs ``argosy`` and ``etcd``."""
