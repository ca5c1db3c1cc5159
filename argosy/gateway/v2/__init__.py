"""etcd's v2 API."""
