"""The health check, which finds the server on whichever port that has."""

import os
from http.client import HTTPConnection

connection = HTTPConnection("127.0.0.1", int(os.environ["PORT"]))
connection.request("GET", "/health")
raise SystemExit(connection.getresponse().status != 200)
