"""The ingress and its certificates, with real HAProxy."""
