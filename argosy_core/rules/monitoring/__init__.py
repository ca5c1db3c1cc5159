"""What Prometheus gets from a cluster: the settings of the metrics listener, and its service discovery."""
