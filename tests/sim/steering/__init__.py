"""A floating address and DNS records that the leader moves."""
