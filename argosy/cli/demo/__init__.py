"""The demonstrations that ``argosy demo`` and ``argosy demo-update`` run."""
