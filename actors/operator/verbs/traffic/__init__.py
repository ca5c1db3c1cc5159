"""The verbs about the traffic into the cluster, and between its services.

``ingress.py`` and ``certificate.py`` concern the ingress, which is the cluster's reverse proxy. ``steering.py``
configures the floating address and the DNS records that lead visitors to a working machine. ``network.py`` concerns
the private network, and ``service.py`` lists the services in the cluster. ``interruptions.py`` tells what an
operation has cost the visitors. No answer about certificates contains a private key. Read ``ingress.py`` first.
"""
