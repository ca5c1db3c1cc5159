"""Gives classes and functions the names that their members and parameters had in 0.2.0."""

from __future__ import annotations

#: By today's module and class: ``OLD=NEW``.  A new name with a dot is a member of one of the object's attributes.
MEMBERS = {
    "actors.leader.leader_actor": {"LeaderActor": "on_picture=on_mirror_ready"},
    "actors.unit.health": {"Health": "engine_found=on_engine_check"},
    "actors.unit.sessions": {"Sessions": "hear=on_event linked=on_hello lost=on_lost"},
    "actors.unit.workload": {"Workload": "greeted=on_hello lost=on_lost"},
    "cli.provision.local_cluster": {"HostSupervisor": "look=poll"},
    "brain.locks": {"Decision": "look=reconcile"},
    "gateway.auth.users": {"Access": "book=state"},
    "gateway.http.clients": {"Http1Client": "look=poll"},
    "gateway.http.connection": {"Connection": "look=poll"},
    "gateway.http.stream": {"Stream": "untold=unannounced"},
    "gateway.server": {
        "Gateway": """ask_peer=backend.ask_peer decides_lock=backend.decides_lock headers=backend.v2_headers
            list_elsewhere=backend.run_listing log_time_ms=backend.log_time_ms plain=backend.plain
            quarantine=backend.quarantine raft_position=backend.raft_position replica=backend.replica
            store=backend.store tell=backend.tell"""
    },
    "gateway.subscriptions": {
        "WatchSubscription": "read_on=read_history told_up_to=delivered_up_to",
        "WatchSubscriptions": "hear=receive told_up_to=delivered_up_to",
    },
    "gateway.v3.services": {"Campaign": "look=check"},
    "runners.container_guard": {
        "Guard": """ask=_request look=check may_leave=_is_idle read_records=_read_records
            relent=rearm save_ended=_save_ended"""
    },
    "runners.containers.engine_calls": {"EngineCalls": "turn=lock"},
    "runners.containers.record": {"RunningContainer": "lives=is_alive"},
    "runners.containers.watch": {"ContainerWatch": "poke=wake"},
    "runners.fence": {"Fence": "patience=timeout"},
    "runners.processes.shims": {"Shims": "end_leftovers=kill_leftovers"},
    "runners.shim.groups": {"Group": "put=write_setting"},
    "runners.shim.shim": {
        "Shim": """everything=all_processes greet=accept inherit=take_over leave_word=save_last_run
            look_at_start=read_start_result may_end=may_exit may_speak=may_notify name_main=set_main
            note_end=record_exit obey=execute patience=timeout read_word=load_last_run"""
    },
    "runners.shim.spool": {"Spool": "begun=has_shim_started left=unlogged"},
    "runners.slots.backends": dict.fromkeys(("Backend", "Device", "Tree"), "piece=read_chunk"),
    "runners.slots.store": {"Slots": "place=backend"},
    "runners.systemd.machine": {
        "SystemdMachine": """is_lease_over=fence.is_lease_over lease_renewed=fence.lease_renewed
            listen=notifications.listen stranger=conflicting_file unlisten=notifications.unlisten
            was_fenced=fence.was_fenced"""
    },
}
#: By the module's old path, then today's function.  If the module has moved, only importing that path adds the wrapper.
PARAMETERS = {
    "actors.operator.commands.routes": {"list_routes": "_=args"},
    "actors.operator.commands.services": {"list_services": "_=args"},
    "brain.auth": {"dump": "book=state"},
    "cli.adding": {"install": "tell=report"},
    "cli.inviting": {"labels_of": "words=pairs"},
    "cli.local": {"detach_watcher": "place=cluster_dir"},
    "gateway.feed": {
        **{f"WatchSubscriptions.{name}": "feed=subscription" for name in ("add", "join", "leave", "remove", "wait")},
        "WatchSubscriptions.receive": "subscription=store_watch",
    },
    "gateway.relay": {f"Relay.{name}": "far=relayed" for name in ("count", "drop", "forget", "hand")},
    "gateway.v3.cluster": {"member_list": "_=m"},
    "runners.container_handle": {"ContainerHandle.__init__": "site=context"},
    "runners.container_start": {"ContainerStart.__init__": "site=context"},
    "runners.container_watch": {"ContainerWatch.__init__": "ran=container"},
    "runners.engine_log": {"Tail.__init__": "left=previous"},
    "runners.sessions": {"ContainerSession.__init__": "expel=kill"},
    "runners.simulated": {
        "SimContainers.__init__": "place=workloads",
        "SimProcesses.__init__": "place=workloads",
        "SimRunner.__init__": "place=workloads",
        "Workloads.__init__": "books=ledger",
    },
    "runners.systemd.bus": {"Systemd.start": "anew=restart"},
    "runners.systemd.unit_file": {"text": "place=context"},
}


class OldMember:
    """Reads and writes a member under its new name, so that overrides of that name apply."""

    def __init__(self, new: str) -> None:
        self.part, _, self.name = new.rpartition(".")

    def __get__(self, instance: object, owner: type) -> object:
        if instance is None:
            return self if self.part else getattr(owner, self.name)
        return getattr(self._holder(instance), self.name)

    def __set__(self, instance: object, value: object) -> None:
        setattr(self._holder(instance), self.name, value)

    def _holder(self, instance: object) -> object:
        return getattr(instance, self.part) if self.part else instance


def add_members(namespace: dict[str, object]) -> None:
    """Add the old members to the classes of a module."""
    for name, pairs in MEMBERS.get(str(namespace["__name__"]), {}).items():
        for old, new in (pair.split("=") for pair in pairs.split()):
            setattr(namespace[name], old, OldMember(new))


def add_parameters(old_path: str, module: object) -> None:
    """Let the functions of a module take their old keywords."""
    for path, pair in PARAMETERS.get(old_path, {}).items():
        owner, _, name = path.rpartition(".")
        holder = getattr(module, owner) if owner else module
        setattr(holder, name, _with_keyword(getattr(holder, name), *pair.split("=")))


def _with_keyword(function: object, old: str, new: str) -> object:
    from functools import wraps

    assert callable(function)

    @wraps(function)
    def call(*arguments: object, **keywords: object) -> object:
        renamed = {new: keywords.pop(old)} if old in keywords else {}
        return function(*arguments, **renamed, **keywords)

    vars(call)["renamed"] = old, new
    return call
