"""Machines that are made of Linux namespaces, for demos, tests and benchmarks.

``network.py`` connects network namespaces with a bridge. ``machine.py`` gives each machine its own processes,
mounts and host name, and perhaps a Docker engine. ``cluster.py`` assembles three such servers, and a workstation
that runs the command line. The machines have no route out, and nothing changes in this computer's own network
namespace, so a browser reaches them only through ``forwarding.py``. All processes of a machine end when its power
is cut, or when the process that started it ends. Read ``machine.py`` first.
"""
