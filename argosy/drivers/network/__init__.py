"""What sets up the private network on a machine: interfaces, firewall rules and the resolver."""
