"""The rows on applications, beside ``docker stack deploy`` on the same engines."""
