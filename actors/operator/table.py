"""The table of all commands: what each one requires, the function that carries it out, and its arguments."""

from __future__ import annotations

from typing import Any

from .arguments import Arguments, MachineArguments, UnitArguments, UnitsArguments
from .call import Definition, Right
from .commands import (
    access,
    actors,
    cluster,
    events,
    explanations,
    identity,
    keys,
    listings,
    locks,
    logs,
    machines,
    plans,
    releases,
    rollouts,
    secrets,
    sessions,
    units,
    volume_backups,
    volume_operations,
    volumes,
)

LOOK, READ, OPERATE, ENTER, ADMINISTER = Right

COMMANDS: dict[str, Definition[Any]] = {
    # units
    "unit.submit": Definition(OPERATE, units.submit, units.SubmitArguments),
    "unit.start": Definition(OPERATE, units.start, units.ChangeArguments),
    "unit.stop": Definition(OPERATE, units.stop, units.ChangeArguments),
    "unit.load": Definition(OPERATE, units.load, units.ChangeArguments),
    "unit.unload": Definition(OPERATE, units.unload, units.ChangeArguments),
    "unit.restart": Definition(OPERATE, units.restart, units.ChangeArguments),
    "unit.reload": Definition(OPERATE, units.reload, UnitsArguments),
    "unit.destroy": Definition(OPERATE, units.destroy, units.ChangeArguments),
    "host.reload": Definition(ADMINISTER, units.reload_here, UnitArguments),
    "unit.list": Definition(LOOK, listings.list_units, Arguments),
    "unit.files": Definition(LOOK, listings.list_files, Arguments),
    "unit.history": Definition(LOOK, listings.show_history, UnitArguments),
    "unit.why": Definition(LOOK, explanations.why, UnitArguments),
    "unit.cat": Definition(READ, listings.cat, UnitArguments),
    "unit.records": Definition(READ, listings.list_records, listings.RecordsArguments),
    "unit.status": Definition(READ, listings.show_status, UnitArguments),
    "host.processes": Definition(ADMINISTER, listings.list_processes, UnitArguments, is_logged=False),
    "unit.logs": Definition(READ, logs.show_logs, logs.LogsArguments),
    "host.log": Definition(ADMINISTER, logs.read_log, logs.LogArguments, is_logged=False),
    "host.find-logs": Definition(ADMINISTER, logs.find_logs, UnitsArguments, is_logged=False),
    "unit.enter": Definition(ENTER, sessions.enter, sessions.EnterArguments),
    "unit.exchange": Definition(ENTER, sessions.exchange, sessions.ExchangeArguments, is_logged=False),
    "host.enter": Definition(ADMINISTER, sessions.enter_here, sessions.EnterArguments),
    "host.exchange": Definition(ADMINISTER, sessions.exchange_here, sessions.ExchangeArguments, is_logged=False),
    # versions of units
    "unit.update": Definition(OPERATE, rollouts.update, rollouts.UpdateArguments),
    "unit.rollback": Definition(OPERATE, rollouts.roll_back, rollouts.RollbackArguments),
    "unit.rollout": Definition(
        OPERATE, rollouts.steer, rollouts.RolloutArguments, only_shows=lambda args: args.action in ("", "status")
    ),
    "unit.scale": Definition(OPERATE, rollouts.scale, rollouts.ScaleArguments),
    "unit.rollouts": Definition(LOOK, rollouts.list_rollouts, Arguments),
    "unit.versions": Definition(READ, rollouts.list_versions, UnitArguments),
    "host.fetch": Definition(ADMINISTER, rollouts.fetch_image, rollouts.FetchArguments),
    "unit.plan": Definition(READ, plans.plan, plans.PlanArguments),
    "unit.apply": Definition(ADMINISTER, plans.apply, plans.ApplyArguments),
    # machines
    "machine.list": Definition(LOOK, machines.list_machines, Arguments),
    "machine.show": Definition(LOOK, machines.show, MachineArguments),
    "machine.drain": Definition(ADMINISTER, machines.drain, machines.DrainArguments),
    "machine.undrain": Definition(ADMINISTER, machines.undrain, MachineArguments),
    "machine.metadata": Definition(ADMINISTER, machines.set_metadata, machines.MetadataArguments),
    "machine.remove": Definition(ADMINISTER, machines.remove, machines.RemoveArguments),
    "events": Definition(LOOK, events.show, events.EventsArguments),
    # volumes
    "volume.list": Definition(LOOK, volumes.list_volumes, Arguments),
    "volume.forget": Definition(ADMINISTER, volumes.forget, volumes.VolumeArguments),
    "volume.start-move": Definition(ADMINISTER, volume_operations.move, volume_operations.MoveArguments),
    "volume.restore": Definition(ADMINISTER, volume_operations.restore, volume_operations.RestoreArguments),
    "volume.cancel": Definition(ADMINISTER, volume_operations.cancel, volumes.VolumeArguments),
    "volume.operation": Definition(LOOK, volume_operations.show, volume_operations.OperationArguments),
    "volume.backups": Definition(
        ADMINISTER, volume_backups.list_backups, volume_backups.BackupArguments, is_logged=False
    ),
    "volume.init-repository": Definition(ADMINISTER, volume_backups.initialize, volume_backups.BackupArguments),
    "volume.move": Definition(ADMINISTER, volumes.move, volumes.MoveArguments),
    "volume.begin": Definition(ADMINISTER, volumes.begin, volumes.BeginArguments, is_logged=False),
    "volume.copy": Definition(ADMINISTER, volumes.copy_piece, volumes.CopyArguments, is_logged=False),
    "volume.finish": Definition(ADMINISTER, volumes.finish, volumes.FinishArguments, is_logged=False),
    "volume.path": Definition(ADMINISTER, volumes.show_path, volumes.VolumeArguments, is_logged=False),
    "host.volume-path": Definition(ADMINISTER, volumes.path_here, volumes.VolumeArguments),
    "host.volume-send": Definition(ADMINISTER, volumes.send_here, volumes.SendArguments),
    "host.volume-read": Definition(ADMINISTER, volumes.read_here, volumes.SessionArguments),
    "host.volume-receive": Definition(ADMINISTER, volumes.receive_here, volumes.ReceiveArguments),
    "host.volume-write": Definition(ADMINISTER, volumes.write_here, volumes.WriteArguments),
    "host.volume-finish": Definition(ADMINISTER, volumes.finish_here, volumes.SessionArguments),
    "host.volume-delete": Definition(ADMINISTER, volumes.delete_here, volumes.VolumeArguments),
    # the cluster
    "version": Definition(LOOK, cluster.show_version, Arguments),
    "cluster.status": Definition(LOOK, cluster.show_status, Arguments),
    "raft.status": Definition(LOOK, cluster.show_raft, Arguments),
    "cluster.voters": Definition(
        ADMINISTER, cluster.voters, cluster.VotersArguments, only_shows=lambda args: not args.size
    ),
    "cluster.history": Definition(
        ADMINISTER,
        cluster.keep_history,
        cluster.HistoryArguments,
        only_shows=lambda args: not args.revisions and not args.age_s,
    ),
    "cluster.rebalance": Definition(
        ADMINISTER, cluster.rebalance, cluster.RebalanceArguments, only_shows=lambda args: not args.apply
    ),
    "cluster.move-store": Definition(ADMINISTER, cluster.move_store, cluster.StoreArguments),
    "cluster.promote": Definition(ADMINISTER, cluster.promote, MachineArguments),
    "cluster.transfer": Definition(ADMINISTER, cluster.transfer, cluster.TransferArguments),
    "cluster.snapshot": Definition(ADMINISTER, cluster.save_snapshot, cluster.SnapshotArguments, is_logged=False),
    "cluster.token": Definition(ADMINISTER, identity.make_token, identity.TokenArguments),
    "join": Definition(ADMINISTER, identity.join, identity.JoinArguments),
    "authority": Definition(LOOK, identity.show_authority, Arguments),
    "authority.keys": Definition(ADMINISTER, identity.show_keys, identity.HolderArguments),
    "certificate.renew": Definition(LOOK, identity.renew, identity.HolderArguments),
    # access and secrets
    "access.grant": Definition(ADMINISTER, access.grant, access.GrantArguments),
    "access.revoke": Definition(ADMINISTER, access.revoke, access.NameArguments),
    "access.list": Definition(ADMINISTER, access.list_access, Arguments, is_logged=False),
    "access.log": Definition(ADMINISTER, access.show_log, access.LogArguments, is_logged=False),
    "secret.set": Definition(ADMINISTER, secrets.put, secrets.SetArguments),
    "secret.delete": Definition(ADMINISTER, secrets.delete, secrets.SecretArguments),
    "secret.list": Definition(ADMINISTER, secrets.list_names, Arguments, is_logged=False),
    "secret.rotate": Definition(ADMINISTER, secrets.rotate, Arguments),
    "secret.recovery-key": Definition(ADMINISTER, secrets.show_recovery_key, Arguments),
    "secret.recover": Definition(ADMINISTER, secrets.recover, secrets.KeysArguments),
    # locks, keys and actors
    "lock.status": Definition(LOOK, locks.show, locks.GroupArguments),
    "lock.acquire": Definition(ADMINISTER, locks.acquire, locks.AcquireArguments),
    "lock.release": Definition(ADMINISTER, locks.release, locks.ReleaseArguments),
    "lock.set-max": Definition(ADMINISTER, locks.set_max, locks.MaxArguments),
    "kv.get": Definition(ADMINISTER, keys.get, keys.GetArguments, is_logged=False),
    "kv.ls": Definition(ADMINISTER, keys.list_keys, keys.ListArguments, is_logged=False),
    "kv.watch": Definition(ADMINISTER, keys.watch, keys.WatchArguments, is_logged=False),
    "kv.put": Definition(ADMINISTER, keys.put, keys.PutArguments),
    "kv.del": Definition(ADMINISTER, keys.delete, keys.DeleteArguments),
    "actor.list": Definition(LOOK, actors.list_actors, actors.ListArguments),
    "actor.tell": Definition(ADMINISTER, actors.tell, actors.MessageArguments),
    "actor.ask": Definition(ADMINISTER, actors.ask, actors.MessageArguments),
    "actor.kill": Definition(ADMINISTER, actors.kill, actors.PathArguments),
    # releases
    "release.list": Definition(LOOK, releases.list_releases, releases.ChannelArguments),
    "release.status": Definition(LOOK, releases.status, releases.ChannelArguments),
    "release.trust": Definition(
        ADMINISTER, releases.trust, releases.TrustArguments, only_shows=lambda args: not args.envelope
    ),
    "release.policy": Definition(
        ADMINISTER, releases.policy, releases.PolicyArguments, only_shows=lambda args: not args.policy
    ),
    "release.put": Definition(ADMINISTER, releases.put_pieces, releases.Pieces, is_logged=False),
    "release.missing": Definition(ADMINISTER, releases.missing_pieces, releases.ManifestArguments, is_logged=False),
    "release.publish": Definition(ADMINISTER, releases.publish, releases.PublishArguments),
    "release.rollout": Definition(ADMINISTER, releases.roll_out, releases.RolloutArguments),
    "release.pause": Definition(ADMINISTER, releases.pause, releases.StateArguments),
    "release.resume": Definition(ADMINISTER, releases.resume, releases.StateArguments),
    "release.halt": Definition(ADMINISTER, releases.halt, releases.StateArguments),
    "release.forget": Definition(ADMINISTER, releases.forget, releases.ForgetArguments),
    "host.forget-bad": Definition(ADMINISTER, releases.forget_on_host, releases.ForgetOnHostArguments),
    "host.chunks": Definition(ADMINISTER, releases.read_pieces, releases.PieceNames, is_logged=False),
}
