"""The Pykka actors of a host: each owns one part of its state, and reaches the outside only through ports."""
