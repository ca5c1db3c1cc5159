"""Units and the commands that operate them, in the simulator."""
