"""Events of the fleet: what a change of a record means to an operator, and the port of the archive that keeps them."""
