"""The cluster's own backups, and its rebuild from them."""
