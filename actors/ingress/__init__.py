"""The actors that configure the ingress and obtain its certificates."""
