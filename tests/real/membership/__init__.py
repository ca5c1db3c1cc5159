"""How real hosts form a cluster: joining, agents, networks and repair."""
