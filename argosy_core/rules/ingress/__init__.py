"""The ingress and its certificates, without I/O: routes, records and the configuration of HAProxy."""
