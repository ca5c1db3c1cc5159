"""Sets up the private network on a machine: interfaces, firewall rules and the resolver.

The actors hand ``overlay.py`` a plan of this machine's subnets and peers. Each pass reads the kernel's state and
changes only what differs from the plan, so the same code sets up the network, adopts that of an earlier host
process, and repairs it. The machines are linked by ``wireguard.py`` or ``vxlan.py``. ``firewall.py`` loads the
rules of nftables, and ``names.py`` gives the resolver its table of services. The programs that change the kernel's
network run on the threads of ``worker.py``, so the event loop does not wait for them. Read ``port.py`` first, and
then ``overlay.py``.
"""
