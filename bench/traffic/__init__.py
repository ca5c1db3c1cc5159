"""The private network, service names and the ingress, on machines that are namespaces.  They need root."""
