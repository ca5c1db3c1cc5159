"""Large fleets in virtual time, in which each host has a core of its own and is charged the CPU time that it uses.

With real clocks, hundreds of machines share the benchmark's cores, so a failover's time mostly measures that sharing.
Slower clocks would also lengthen leases and timeouts, and so hide an overload.
"""
