"""Commands about the ingress, its routes and certificates, and the private network."""
