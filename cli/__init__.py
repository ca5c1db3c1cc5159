"""The programs ``argosy`` and ``etcd``."""

import kernel._aliases  # noqa: F401 - resolves the module paths of earlier releases
