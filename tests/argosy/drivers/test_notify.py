"""Apprise against servers on loopback.  Services with a fixed address get a stand-in for the connection."""

from __future__ import annotations

import io
import json
import os
import queue
import socket
import ssl
from collections.abc import Iterator
from ipaddress import ip_address
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs
from xml.etree import ElementTree

import pytest
import requests
from cryptography import x509

from argosy.drivers.notify.heartbeat import ping
from argosy.drivers.notify.plugins import attempt
from argosy.drivers.notify.port import HostSender
from argosy_core.rules.notify.messages import compose, one_line
from argosy_core.rules.notify.port import Message, Outcome
from argosy_core.rules.notify.records import Entry, Group, Notice
from argosy_core.rules.notify.services import SERVICES, stored_service

from ...outside import pki
from ...outside.recipients import TOKEN, Webhook, mailbox, webhook

thorough = pytest.mark.thorough("It starts a process for each message; the other tests send them in this one.")
pytestmark = pytest.mark.filterwarnings(
    "ignore:Session.login_data:DeprecationWarning"  # in aiosmtpd
)
MARKUP = "<!channel> <@U1> @all x@everyone <b>bold</b> [a](http://a.test) ``` &amp; ü\r\nBcc: other@a.test"
TEAMS = (
    "https://prod-1.westus.logic.azure.com:443/workflows/abc/triggers/manual/paths/invoke?api-version=2016-06-01&sig=s"
)
HELLO = Message("Argosy: test", "hello", "info")


@pytest.fixture(autouse=True)
def _only_loopback(monkeypatch: pytest.MonkeyPatch) -> None:
    resolve = socket.getaddrinfo

    def guarded(host: str, *args: Any, **more: Any) -> Any:
        if host != "127.0.0.1":
            pytest.fail(f"a connection to {host}")
        return resolve(host, *args, **more)

    monkeypatch.setattr(socket, "getaddrinfo", guarded)
    monkeypatch.setattr(socket, "getfqdn", lambda *_: "a.test")
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)


@pytest.fixture
def hook() -> Iterator[Webhook]:
    with webhook() as made:
        yield made


@pytest.fixture
def bodies(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Of the requests, none of which is sent."""
    seen = []
    fields = {"ok": True, "access_token": "t", "user_id": "@ann:a.test", "room_id": "!room:a.test", "requestId": "1"}

    def answer(_: Any, request: requests.PreparedRequest, **more: Any) -> requests.Response:
        seen.append(request.body.decode() if isinstance(request.body, bytes) else request.body or "")
        response = requests.Response()
        response.status_code = 404 if "m.room.encryption" in request.url or ".well-known" in request.url else 200
        response.raw = io.BytesIO(json.dumps(fields).encode())
        return response

    monkeypatch.setattr(requests.Session, "send", answer)
    monkeypatch.setattr("apprise.url.URLBase.throttle", lambda *_, **__: None)
    return seen


def send_markup(url: str) -> None:
    text = one_line(MARKUP)
    notice = Notice(1, 0.0, (Group("restart-loop", False, 1, (Entry("api@1.service loops", text),), (text,)),))
    checked = attempt(url, None)
    assert not checked.error
    assert attempt(url, compose([notice], stored_service(checked.service, checked.chars_max), "c1")[0]) == Outcome()


def test_a_json_webhook_gets_title_text_and_headers(hook: Webhook) -> None:
    send_markup(f"{hook.url}?+X-Key=k&:team=ops")
    [post] = hook.posts
    assert (post.path, post.headers["X-Key"]) == (f"/{TOKEN}", "k")
    assert (post.json["type"], post.json["team"]) == ("failure", "ops")
    assert "Trouble: api@1.service loops\n" in post.json["message"]
    assert "<b>bold</b>" in post.json["message"] and "<!channel>" not in post.json["message"]


def test_forms_and_xml_keep_markup_as_text(hook: Webhook) -> None:
    send_markup(f"form://{hook.address}/")
    send_markup(f"xml://{hook.address}/")
    form, xml = hook.posts
    assert "<b>bold</b>" in parse_qs(form.body.decode())["message"][0]
    assert "<b>bold</b>" in "".join(ElementTree.fromstring(xml.body).itertext())


@pytest.mark.parametrize("url", ["slack://T1/B1/tok/#ops", "https://hooks.slack.com/services/T1/B1/tok"])
def test_slack_gets_no_markup_and_no_mention(hook: Webhook, url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("apprise.plugins.slack.NotifySlack.webhook_url", f"http://{hook.address}/services")
    send_markup(url)
    [post] = hook.posts
    [attachment] = post.json["attachments"]
    assert (post.path, post.json["mrkdwn"]) == ("/services/T1/B1/tok", False)
    assert "&lt;b&gt;bold" in attachment["text"] and "&amp;amp;" in attachment["text"]
    assert not any(part in post.body.decode() for part in ("<", "@all", "@everyone", "github"))


def test_mattermost_gets_a_code_block_that_the_text_cannot_end(hook: Webhook) -> None:
    send_markup(f"mmost://{hook.address}/{TOKEN}")
    title, fenced, after = hook.posts[0].json["text"].split("```")
    assert "<b>bold</b>" in fenced and not after
    assert not set(title) & set("<[*`") and "@all" not in title + fenced


@pytest.mark.parametrize("url", ["gotify://{}/Atoken", "ntfy://{}/topic?mode=private", "ntfy://{}?to=topic"])
def test_push_services_get_plain_text(hook: Webhook, url: str) -> None:
    send_markup(url.format(hook.address))
    [post] = hook.posts
    assert "<b>bold</b>" in post.json["message"] and "markdown" not in f"{post.body}{post.headers}".lower()


@pytest.mark.parametrize(
    ("url", "text"),
    [
        (f"discord://{'1' * 18}/{'t' * 64}", "```\\n"),
        (f"https://discord.com/api/webhooks/{'1' * 18}/{'t' * 64}", "```\\n"),
        (f"https://discord.com/api/webhooks/{'1' * 18}/{'t' * 64}?thread_id=42", "```\\n"),
        ("tgram://123456789:token/42", "&lt;b&gt;bold"),
        (f"pover://{'u' * 30}@{'t' * 30}", "%3Cb%3Ebold"),
    ],
)
def test_services_with_a_fixed_address_get_text(url: str, text: str, bodies: list[str]) -> None:
    send_markup(url)
    [body] = bodies
    assert text in body and "@everyone" not in body and "html=" not in body


@pytest.mark.parametrize(
    ("url", "service", "text"),
    [
        (TEAMS, "workflows", r"\\[a\\]"),
        ("pagerduty://key@token", "pagerduty", "<b>bold</b>"),
        ("opsgenie://key/@ann", "opsgenie", "<b>bold</b>"),
        ("jira://key/@ann", "jira", "<b>bold</b>"),
        ("matrixs://ann:password@a.test/!room:a.test", "matrix", "<b>bold</b>"),
        ("https://chat.googleapis.com/v1/spaces/S/messages?key=k&token=t", "google_chat", "bold"),
        ("rockets://hook/token@a.test/#ops", "rocketchat", r"\\[a\\]"),
        ("sendgrid://key:argosy@a.test/ops@a.test", "sendgrid", "&lt;b&gt;bold"),
        (f"twilio://AC{'a' * 32}:{'b' * 32}@15550000001/15550000002", "twilio", "restart+loop"),
    ],
    ids=lambda value: value[:12],
)
def test_other_services_get_troubles_ends_and_tests(url: str, service: str, text: str, bodies: list[str]) -> None:
    assert attempt(url, None).service == service
    send_markup(url)
    assert text in "".join(bodies) and "@everyone" not in "".join(bodies)
    for level in ("success", "info"):
        assert attempt(url, Message("Argosy", f"of{level}", level)) == Outcome()
        assert f"of{level}" in "".join(bodies)


@pytest.mark.parametrize(
    ("url", "cause"),
    [
        *(
            (f"{scheme}://{TOKEN}", "acts on the leader's machine")
            for scheme in "dbus kde gio syslog gnome macosx windows blink1 fcm vapid".split()
        ),
        (f"{TOKEN}://x", "knows no service"),
        (f"file://{TOKEN}", "knows no service"),
        (f"https://a.test/{TOKEN}", "jsons://HOST/PATH"),
        (f"https://hooks.slack.com.a.test/{TOKEN}", "jsons://HOST/PATH"),
        (f"smpp://{TOKEN}", "need smpplib"),
    ],
)
def test_local_and_unknown_services_are_refused(url: str, cause: str) -> None:
    error = attempt(url, None).error
    assert cause in error and TOKEN.lower() not in error.lower()


def test_mail_is_plain_text_and_gets_no_header_from_it() -> None:
    with mailbox() as box:
        send_markup(box.url())
    [mail] = box.mails
    assert (box.recipients, mail["Bcc"], mail.get_content_type()) == (["ops@a.test"], None, "text/plain")
    assert mail["Subject"].startswith("Argosy: restart loop of ??channel?")
    assert f"Reason: {one_line(MARKUP)}" in mail.get_content()


def test_the_user_of_a_mail_server_may_be_an_address() -> None:
    with mailbox(user="me@a.test") as box:
        assert attempt(f"mailto://me@a.test:{TOKEN}@{box.address}?from=a@a.test&to=ops@a.test", HELLO) == Outcome()
    assert box.recipients == ["ops@a.test"]


def test_failures_are_explained_without_the_url_or_the_answer(hook: Webhook) -> None:
    hook.status = 404  # its answer repeats the token
    assert attempt(hook.url, HELLO) == Outcome("the server answered with HTTP status 404")
    assert attempt(hook.url.replace("json:", "jsons:"), HELLO).error.startswith("TLS has failed")
    with mailbox() as box:
        wrong = "the server answered with SMTP status 535; check the user and the password"
        assert attempt(box.url(password="wrong"), HELLO) == Outcome(wrong)
        assert attempt(box.url("mailtos"), HELLO) == Outcome("the server does not offer STARTTLS")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        url = f"json://127.0.0.1:{closed.getsockname()[1]}/{TOKEN}"
        assert attempt(url, HELLO) == Outcome("the connection was refused")
        closed.listen()
        assert attempt(url + "?rto=0.05", HELLO) == Outcome("the server does not answer in time", True)


@pytest.mark.parametrize(
    "url",
    [
        "slack://T1/B1/tok?template={file}",
        "slack://T1/B1/tok?footer=no;TEMPLATE={file}",
        "slack://T1/B1/tok?%74emplate={file}",
        "slack://T1/B1/tok?format=markdown",
        "https://hooks.slack.com/services/T1/B1/tok?template={file}",
        "tgram://123456789:token/42?template={file}",
        "mailto://127.0.0.1?from=a@a.test&pgppub={file}",
        "mailto://127.0.0.1?from=a@a.test&wkd=yes",
        "ntfy://127.0.0.1/topic?attach={file}",
        "json://127.0.0.1/?optional=yes",
        TEAMS + "&template={file}",
        f"guilded://{'1' * 18}/{'t' * 64}?template={{file}}",
        "deltachat://127.0.0.1?from=a@a.test&pgpprv={file}",
        "https://ntfy.sh/topic?attach={file}",
        "pagerduty://key@token?OPTIONAL=yes",
        "matrix://ann:password@127.0.0.1/#ops?format=html",
        "opsgenie://key/@ann?action=map",
    ],
)
def test_options_that_read_files_or_change_the_format_are_refused(url: str, tmp_path: Path) -> None:
    (tmp_path / TOKEN).write_text("{}")
    error = attempt(url.format(file=tmp_path / TOKEN), None).error
    assert "an option that Argosy does not allow" in error and TOKEN not in error


@pytest.mark.parametrize("name", SERVICES)
def test_an_incomplete_url_is_refused(name: str) -> None:
    assert attempt(f"{SERVICES[name].schemes.split()[0]}://", None).error.startswith(f"the URL is not valid for {name}")


def test_a_recipient_that_apprise_would_drop_is_refused() -> None:
    assert attempt(f"mailto://127.0.0.1?from=a@a.test&to={TOKEN}", None).error.startswith("the URL is not valid")


def sent(url: str, seconds: float = 120.0) -> Outcome:
    outcomes: queue.Queue[Outcome] = queue.Queue()
    HostSender(seconds).send(url, HELLO, lambda outcome, _: outcomes.put(outcome))
    return outcomes.get(timeout=seconds + 120)


@thorough
def test_the_process_trusts_the_authorities_of_the_machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    root = pki.make("Root", has_key_usage=False)
    server = pki.make("server", x509.IPAddress(ip_address("127.0.0.1")), issuer=root)
    (tmp_path / "root.pem").write_bytes(root.pem)
    (tmp_path / "server.pem").write_bytes(server.pem + server.key_pem)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "server.pem")
    with webhook(tls) as hook, mailbox(tls) as box:
        url = hook.url.replace("json:", "jsons:")
        assert sent(url).error.startswith("the server's certificate is not trusted")
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "root.pem"))
        assert sent(url) == sent(box.url("mailtos")) == Outcome()
        outcomes: queue.Queue[Outcome] = queue.Queue()
        HostSender().ping(f"https://{hook.address}/beat", lambda outcome, _: outcomes.put(outcome))
        assert outcomes.get() == Outcome() and hook.gets == ["/beat"]
    assert hook.titles == [box.mails[0]["Subject"]] == [HELLO.title]


@thorough
def test_the_process_is_ended_if_an_answer_never_does(hook: Webhook) -> None:
    hook.status = 0
    assert sent(hook.url, 2.0) == Outcome("no answer within 2 s", may_have_arrived=True)


@pytest.mark.parametrize(
    ("status", "answer", "error"),
    [
        (200, b"OK", ""),
        (200, b'{"ok":true}', ""),
        (200, b"OK (not found)", "the monitor has no check with this URL"),
        (404, b"", "the server answered with HTTP status 404"),
        (
            404,
            b'{"ok":false,"msg":"Monitor not found or not active."}',
            "the monitor is paused or deleted; resume it, and use Uptime Kuma's maintenance instead",
        ),
        (302, b"", "the server answered with HTTP status 302"),
    ],
)
def test_a_heartbeat_is_one_get_whose_errors_hide_the_url(status: int, answer: bytes, error: str) -> None:
    path = f"/api/push/{TOKEN}?status=up&msg=OK&ping="
    with webhook() as monitor:
        monitor.status = status
        monitor.answer = answer
        assert ping(f"http://{monitor.address}{path}").error == error and monitor.gets == [path]


def test_a_heartbeat_that_finds_no_server_says_so() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert ping(f"http://127.0.0.1:{closed.getsockname()[1]}/{TOKEN}").error == "the connection was refused"
