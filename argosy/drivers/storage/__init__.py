"""Where a host keeps its state: the disk, a sealed file, or an external etcd."""
