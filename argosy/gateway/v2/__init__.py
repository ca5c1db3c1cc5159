"""etcd's v2 API.

``keys.py`` identifies the caller of a request to ``/v2/keys``, checks its rights, and reads, writes or watches the
store. ``convert.py`` turns the request's form into a command, and the outcome into JSON, without any I/O.
``admin.py`` routes the requests for members, statistics, users and roles. Answers, error codes and headers must be
those of etcd 3.4, apart from the differences in docs/reference/compatibility.md; ``tests/conformance/`` compares
them. Read ``keys.py`` first.
"""
