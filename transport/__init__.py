"""CBOR over TCP with mutual TLS: messages between hosts, and from clients."""
