"""A slow UDP link: distance.py PORT TARGET_PORT SECONDS delays datagrams in both directions."""

import asyncio
import socket
import sys

port, target, delay = int(sys.argv[1]), ("127.0.0.1", int(sys.argv[2])), float(sys.argv[3])
loop = asyncio.new_event_loop()
front = socket.socket(type=socket.SOCK_DGRAM)
front.bind(("", port))
backs: dict[tuple[str, int], socket.socket] = {}


def forward() -> None:
    data, sender = front.recvfrom(65536)
    if sender not in backs:
        back = backs[sender] = socket.socket(type=socket.SOCK_DGRAM)
        loop.add_reader(back, lambda: loop.call_later(delay, front.sendto, back.recv(65536), sender))
    loop.call_later(delay, backs[sender].sendto, data, target)


loop.add_reader(front, forward)
loop.run_forever()
