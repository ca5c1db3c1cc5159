"""Tests of the routes, the configuration and the certificates of the ingress."""
