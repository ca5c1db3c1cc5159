"""The private network and the names of services, without I/O: records, addresses and generated configuration."""
