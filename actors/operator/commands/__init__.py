"""The handlers of commands: one module for each group."""
