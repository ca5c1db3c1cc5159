"""Updates of machines and the reboot lock, in the simulator."""
