"""Container images that the cluster keeps itself: their names, manifests and records, and who keeps and uses them."""
