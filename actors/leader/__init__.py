"""Actors that work only on the leader: the scheduler, rollouts, timers, volume operations and the voter manager."""
