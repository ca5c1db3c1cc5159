"""Agents, the machines without a vote: their client of the store, and the server on the voters that answers it."""
