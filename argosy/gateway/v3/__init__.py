"""etcd's v3 API, shared by its JSON gateway and gRPC."""
