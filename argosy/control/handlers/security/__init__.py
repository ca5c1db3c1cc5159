"""Commands about operators, the identities of machines, and secrets."""
