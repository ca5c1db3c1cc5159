"""The README's cluster on Debian 13, whose database runs on a machine with its own kernel."""
