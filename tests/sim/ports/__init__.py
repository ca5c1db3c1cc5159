"""The ports of units and volumes in the simulator."""
