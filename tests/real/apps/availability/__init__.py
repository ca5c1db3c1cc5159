"""One project goes through the same events under Docker Compose and under Argosy."""
