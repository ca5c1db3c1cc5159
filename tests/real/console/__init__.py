"""The console: its server, and its page in a browser."""
