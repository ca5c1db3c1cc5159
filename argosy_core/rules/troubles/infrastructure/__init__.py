"""The troubles of machines, their networks and the ingress, and the advice about them.

Callers pass in the records of machines and what hosts have measured, and get back findings with a reason and a
remedy. A remedy's command is only shown, and names the machine if it must run on a particular one. ``machines.py``
covers lost machines, full disks and a lost quorum, and ``links.py`` hosts that do not answer each other or whose
clocks differ. ``distributions.py`` and ``unpatched.py`` cover updates. ``ingress.py`` and ``steering.py`` cover
routes, certificates, the floating address and DNS records. Read ``machines.py`` first.
"""
