"""Operators' commands at the host's Unix socket: each is one POST of CBOR, which the control actor answers."""

from __future__ import annotations

from actors.operator.command import Command
from argosy.control.access import FromUser
from kernel.address import Address
from transport.codec import FrameError, decode, unpack
from transport.local import answer_body

from .http.request import Request

CONTENT_TYPE = "application/cbor"


def answer(control: Address, request: Request) -> None:
    """Carry out one command of an administrator."""
    if request.method != "POST" or request.header("content-type") != CONTENT_TYPE:
        _refuse(request, 405, f"a command is a POST of {CONTENT_TYPE}")
        return
    try:
        command = unpack(decode(request.body))
    except FrameError as error:
        _refuse(request, 400, f"the command cannot be read: {error}")
        return
    if not isinstance(command, Command):
        _refuse(request, 400, "only commands are accepted here")
        return

    def done(value: object, error: BaseException | None) -> None:
        request.answer(200, answer_body(value, error), CONTENT_TYPE)

    control.ask_back(FromUser(request.caller.user, command), done)


def _refuse(request: Request, status: int, text: str) -> None:
    request.answer(status, text.encode() + b"\n", "text/plain; charset=utf-8")
