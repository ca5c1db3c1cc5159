"""The parts of ``argosy doctor`` that run in the client."""
