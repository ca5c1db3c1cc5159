"""The generated projects of ``tests/sim/releases``, under the real Compose and the real Argosy."""
