"""Parts of the unit manager, which supervises one unit on this machine."""
