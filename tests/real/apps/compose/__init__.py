"""On real hosts, the settings of a Compose file mean what they mean under Docker Compose."""
