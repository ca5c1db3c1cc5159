"""The recorder of a voter: it keeps the fleet's events on the disk, beyond the history of the store."""
