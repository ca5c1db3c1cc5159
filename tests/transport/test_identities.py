"""Links to machines that have moved or have been cloned."""

from __future__ import annotations

import asyncio

from transport import tls
from transport.handshake import GUEST, MACHINE, Hello
from transport.identities import HostNet, identify
from transport.tcp import CONTROL

from .nets import LOOPBACK, Cluster, Loopback, Net, scenario, until

STRANGER = Hello("", "", "", GUEST, 0)


def host(loopback: Loopback, machine: str, incarnation: str = "i1") -> Net:
    made, folder = loopback.net(machine), loopback.cluster.identity(machine)
    contexts = tls.server_context(folder), tls.client_context(folder)
    made.net = HostNet(asyncio.get_running_loop(), Hello("c1", machine, incarnation, MACHINE, 0), lambda n: 0, contexts)
    made.net.listen(lambda sender, payload: made.frames.append((sender, payload)))
    return made


@scenario
async def test_only_a_certificate_of_the_cluster_identifies_a_host(loopback: Loopback, strangers: Cluster) -> None:
    asking = host(loopback, "m1").net.client_tls
    member, other = await loopback.net("m2").serve(), await loopback.net("m2", strangers.identity("m2")).serve()
    assert (await identify(member, asking, "c1", STRANGER)).machine == "m2"
    assert await identify(other, asking, "c1", STRANGER) is None


@scenario
async def test_a_moved_machine_is_dialed_at_its_new_address_until_the_list_changes(loopback: Loopback) -> None:
    one, old = host(loopback, "m1"), await loopback.impostor(b"", None, hang_up=True).serve()
    new = await host(loopback, "m2").serve()
    one.net.set_peers({"m2": old})
    assert one.net.lacks_links() and not one.net.redirect("m3", new) and one.net.redirect("m2", new)
    one.net.set_peers({"m2": old})
    await one.linked()
    assert one.net.linked() == {"m2": new} and not one.net.lacks_links() and not one.net.redirect("m2", old)
    one.net.set_peers({"m2": new})
    one.net.set_peers({"m2": old})
    assert one.peer("m2", CONTROL).address == old


@scenario
async def test_the_original_notices_its_clone_and_is_answered_again_when_that_leaves(loopback: Loopback) -> None:
    leader, original, clone = host(loopback, "m1"), host(loopback, "m2"), host(loopback, "m2", "i2")
    peers, twins = {"m1": await leader.serve()}, []
    original.net.on_twin = twins.append
    await identify(await original.serve(), clone.net.client_tls, "c1", clone.net.hello(CONTROL))
    await until(lambda: twins == [LOOPBACK], "the report")
    for count, one in ((2, original), (4, clone)):
        one.net.set_peers(peers)
        await until(lambda: len(leader.inbound()) == count, "the links")
    clone.net.set_peers({})
    await until(lambda: len(leader.inbound()) == 2, "the end of the clone's links")
    assert leader.net.send("m2", CONTROL, b"hello")
    await until(lambda: original.frames == [("m1", b"hello")], "the frame")
