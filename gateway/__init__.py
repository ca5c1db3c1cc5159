"""The HTTP and gRPC APIs of a host: etcd's, fleet's, FleetLock and the web page."""

import kernel._aliases  # noqa: F401 - resolves the module paths of earlier releases
