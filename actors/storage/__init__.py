"""The actors of replicated storage; they are idle until it is enabled."""
