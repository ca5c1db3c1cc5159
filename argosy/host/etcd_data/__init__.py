"""The files of etcd itself: recognizes its data directories, and reads its snapshots.  Nothing here writes to them."""
