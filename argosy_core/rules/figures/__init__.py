"""CPU, memory, network and disk usage of units and machines: current values, and their series over a day."""
