"""The TLS certificates of routes: their records, and when they are signed, ordered, renewed and removed.

``plan.py`` compares the routes with the stored certificates, and says what is due. The leader alone carries that
out through the port in ``issuer.py``, with the internal authority or an ACME server, so that the ingress machines
share one certificate for a name. ``orders.py`` spaces the attempts to stay within the rate limits of Let's Encrypt,
and ``status.py`` describes the result. A record never contains a private key: the chain and the key are a secret
that no unit file can name. Read ``records.py`` first.
"""
