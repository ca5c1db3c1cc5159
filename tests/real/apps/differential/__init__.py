"""Generated projects and edits, under Docker Compose and under Argosy."""
