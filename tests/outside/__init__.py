"""What tests use in place of services outside a cluster: clouds, DNS, mail, repositories and authorities."""
