"""Commands about the machines of the cluster: their roles, their load and their maintenance."""
