"""Steering of visitors to healthy ingress machines by the cluster's leader: a floating address, and DNS records."""
