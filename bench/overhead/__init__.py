"""The rows on the time, memory and disk space that Argosy itself takes on a machine."""
