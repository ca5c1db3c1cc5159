"""The Pykka actors of a host: each owns one part of its state, and reaches the outside only through ports."""

import kernel._aliases  # noqa: F401 - resolves the module paths of earlier releases
