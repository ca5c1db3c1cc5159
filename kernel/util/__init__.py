"""Small helpers that several packages share, and that know nothing of actors.

Each file has one job and can be read alone. ``cbor.py``, ``documents.py``, ``escapes.py``, ``host_port.py``,
``one_line.py`` and ``text.py`` convert data, and ``backoff.py`` computes the pauses between attempts. These do no
I/O, so the store and the rules may import them. ``atomic_file.py``, ``presence.py``, ``text_file.py``,
``tls_trust.py`` and ``unix_http.py`` work with files and sockets. Programs that run beside the host without
installed libraries import ``atomic_file.py`` and ``unix_http.py``, so those two and this file must need only the
standard library.
"""
