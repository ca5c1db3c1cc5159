"""The HTTP and gRPC APIs of a host: etcd's, fleet's, FleetLock and the web page."""
