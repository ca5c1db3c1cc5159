"""The actors that keep the private network and the names of services up to date."""
