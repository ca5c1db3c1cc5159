"""Rules about the cluster's machines: who votes, how one joins, and the keys of secrets."""
