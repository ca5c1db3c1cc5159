"""An HTTP/1.1 and HTTP/2 server with limits on what clients may occupy."""
