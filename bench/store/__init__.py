"""The rows on the store and its APIs, mostly beside etcd."""
