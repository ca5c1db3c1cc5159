"""Parts of the machine actor: its lease, its record, and the states of its units in the store."""
