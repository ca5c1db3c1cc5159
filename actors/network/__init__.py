"""The actors that keep the private network and the names of services up to date.

On the leader, ``subnets.py`` gives each machine its subnets, and ``service_records.py`` gives each service a
virtual address. On each machine, ``overlay.py`` connects to the other machines, ``attachments.py`` admits
containers to their networks, and ``service_names.py`` keeps the table behind DNS and the virtual addresses. A
container starts only after its machine's packet filter knows all earlier members of its networks. A machine saves
its network plan and its table, so both keep working without a quorum. Read ``overlay.py`` first, and then
``attachments.py``.
"""
