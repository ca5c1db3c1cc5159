"""``argosy ingress test`` against a web server on loopback, and a cluster whose moves the test decides."""

from __future__ import annotations

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest.mock import Mock

from actors.operator.verbs.traffic.steering import TourPlan, TourProgress
from argosy.cli import tour


def test_a_machine_that_does_not_answer_is_named_and_the_test_goes_on(monkeypatch):
    holder, hosts = ["m1"], set()

    class Site(BaseHTTPRequestHandler):
        def do_GET(self):
            hosts.add(self.headers["Host"])
            self.send_response(503 if holder[0] == "broken" else 200)
            self.end_headers()

        def log_message(self, *_):
            pass

    def step(query, seconds):
        holder[0] = query.command.args["machine"]
        monkeypatch.setattr(tour, "_RECOVERY_S", 0.1 if holder[0] == "broken" else 60)
        return TourProgress(holder[0] != "refused", "the move has failed")

    monkeypatch.setattr(tour, "_POLL_S", 0.02)
    monkeypatch.setattr(tour, "_VISIT_S", 0.02)
    session = Mock(timeout=60, try_fetch=step, fetch=lambda _: TourPlan([], ["broken", "refused", "m1"], 0.0))
    with ThreadingHTTPServer(("127.0.0.1", 0), Site) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        host = f"shop.test:{server.server_port}"
        broken, refused, well = tour.tour(session, tour.Visitor(f"http://{host}/", ["127.0.0.1"]))
        server.shutdown()
    assert "no answer" in broken.problem and refused.problem == "the move has failed"
    assert not well.problem and well.waited_s > 0 and hosts == {host}
    assert "machine" not in session.try_call.call_args.args[0].args, "the test was not ended"
