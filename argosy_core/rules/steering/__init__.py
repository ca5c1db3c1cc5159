"""Steering of visitors to healthy ingress machines by the cluster's leader: a floating address, and DNS records.

``election.py`` chooses the machine that should hold a cloud provider's floating address, and ``dns.py`` the
addresses that a name should have. The leader then changes them at the provider, through ``ports.py``. Every move of
the address breaks connections, so it moves only to a better machine or for ``ingress test``, and it is not taken from a
server outside the cluster unless an administrator asks for that. A name never loses its last address. Agents may read
all of ``records.py``, so no record contains a credential. The address that VRRP moves belongs to ``../ingress/``. Read
``election.py`` first.
"""
