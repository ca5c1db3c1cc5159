"""The HTTP and gRPC APIs and the web page of real hosts."""
