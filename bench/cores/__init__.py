"""Large fleets in virtual time, in which each host has a core of its own and is charged the CPU time that it uses."""
