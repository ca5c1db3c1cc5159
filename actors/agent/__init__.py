"""Machines without a vote: their copy of the store, and the server on the voters that answers them."""
