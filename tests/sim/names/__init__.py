"""The names of services in simulated fleets."""
