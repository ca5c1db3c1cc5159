"""Compose projects on real hosts with engines, the private network and the ingress."""
