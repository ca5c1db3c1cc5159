"""Joining, agents and the choice of voters, in the simulator."""
