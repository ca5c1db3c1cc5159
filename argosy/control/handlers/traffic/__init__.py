"""Commands about the ingress, its routes and certificates, and the private network.

``ingress.py`` checks the options of the ingress, stores them together with the unit that runs HAProxy, and waits
until it serves. The files whose names begin with ``ingress_`` add the floating address, DNS records, ACME settings
and request logs. ``network.py`` stores the private network's configuration only if every live machine can apply it.
The actors of each machine then apply these settings by themselves. ``routes.py`` and ``services.py`` list routes
and services, which follow from unit files. No command in ``certificates.py`` returns a private key. Read
``ingress.py`` first.
"""
