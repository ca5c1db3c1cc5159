"""The commands about how requests reach services: ``ingress``, ``certificate``, ``network`` and ``service``.

The ingress is the HAProxy that accepts visitors' requests and passes them to the instances of a service.
``ingress.py`` enables it and lists its routes, and ``ingress_steering.py`` adds the commands about the DNS records
and the floating address that lead visitors to it. ``certificate.py`` manages its TLS certificates, and
``network.py`` the private network between containers. Routes and services are listed through ``paged_lists.py``, so
that no host has to encode every instance of a large cluster in one answer. Read ``ingress.py`` first.
"""
