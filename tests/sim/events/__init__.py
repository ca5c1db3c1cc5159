"""The archive of events in simulated clusters."""
