"""Commands about container images, in the cluster and in registries."""
