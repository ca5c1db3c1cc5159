"""The command line of ``argosy``: one module for each group of commands."""
