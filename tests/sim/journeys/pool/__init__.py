"""Journeys of the fleet: several applications on unequal machines, which are added, drained, lost and retired."""
