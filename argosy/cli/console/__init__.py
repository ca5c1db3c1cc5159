"""The server behind ``argosy console``: it serves the web page on loopback, and calls the cluster as its user.

``launch.py`` starts the server and opens a browser. ``server.py`` accepts the page's requests, ``calls.py``
executes them in threads, and ``links.py`` sends them to a host, and moves to another host if that one fails.
Whoever is answered acts with the user's role, so the server refuses other users of the computer, other sites and
proxies. The page may send only the requests that ``allowed.py`` lists, and the host still checks each against the
role. A request that changes something is never sent twice. Read ``server.py`` first.
"""
