"""The daemon that runs on each machine: it builds the ports, opens the listeners and starts the actors."""
