"""The ports of steering: the APIs of clouds and DNS providers, and the floating addresses of this machine."""
