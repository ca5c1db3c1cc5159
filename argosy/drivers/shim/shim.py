"""The process shim: the parent of one unit's processes, which outlives the host process.

Runs as a small program of its own (standard library only).  It starts commands on request, collects
their output, reaps orphaned processes (as a subreaper), and listens on a Unix socket.  It also
enforces the fence: if the machine's lease file is not renewed in time, it stops the unit, so that
the unit does not run twice when the host process hangs or dies.
"""

import json
import os
import select
import signal

from kernel.util.atomic_file import write_atomically

from ..fence import Fence, boottime
from ..machine.memory_kills import KERNEL_LOG
from ..machine.processes import descendants, parent_of, send_signal, start_time
from . import child, notify
from .child import EXEC, HANDLED
from .descriptors import Descriptors
from .enforcer import Enforcer
from .foreign import POLL_S, ForeignProcesses
from .groups import Group
from .link import Link
from .log import READ_BYTES, open_log, record_run

#: Seconds a shim whose unit has stopped waits for a host process before it exits.
IDLE_S_MAX = 120.0
#: Events that are kept while no host process is connected.
EVENTS_MAX = 256
#: Bytes of output read in one turn, so that a unit that writes a lot does not delay its fence.
OUTPUT_BYTES_TURN = 1024 * 1024
#: Prefix of steps that are sessions of operators, not part of the service.
SESSION = "exec."


class Shim:
    def __init__(self, lease_path: str, descriptors: Descriptors, guarded: bool) -> None:
        """``guarded``: another process takes over if this one dies."""
        self.fence = Fence(lease_path)
        self.link = Link(descriptors.server)
        self.descriptors = descriptors
        self.guarded = guarded
        self.notify = descriptors.notify
        self.out_read = descriptors.out_read
        self.processes: dict[int, dict] = {}  # pid -> {step, main, start}
        self.starting: dict[int, dict] = {}  # pipe of a process that is being set up -> {pid, program, text}
        self.foreign = ForeignProcesses()
        self.events: list[dict] = []
        self.meta: dict = {}
        self.ends: dict[str, dict] = {}  # exit statuses of this run, by step
        self.group: Group | None = None
        self.notified: dict[str, str] = {}  # the service's notifications in this run
        self.candidate = 0  # for the main process of a forking service
        self.access = "none"  # who may send notifications: NotifyAccess=
        self.kill_signal = int(signal.SIGTERM)  # KillSignal=, for the fence
        self.quitting = False
        self.quit_deadline = 0.0
        self.was_empty = True
        self.idle_since = boottime()
        self.is_asked_to_exit = False  # by SIGTERM, as at the end of the machine's shutdown
        self.enforcer = Enforcer(self.fence, lambda: self.was_empty, self._signal_for_fence)
        if self.fence.is_on:
            self.was_empty = guarded  # a successor has processes, and must stop them even if it cannot read its state
            self.enforcer.start()
        self.log = open_log(".")
        with open("/proc/sys/kernel/random/boot_id") as f:
            self.boot_id = f.read().strip()
        self.me = {"pid": os.getpid(), "start": start_time(os.getpid()), "boot_id": self.boot_id}
        self.wake_read, self.wake_write = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        signal.set_wakeup_fd(self.wake_write, warn_on_full_buffer=False)
        for handled in HANDLED:
            signal.signal(handled, lambda *_: None)
        if guarded:
            self.load_last_run()
            self.save()

    def take_over(self) -> None:
        """Take over from the shim that died; its children now belong to this process."""
        self.log.feed(self.descriptors.spool.unlogged())
        self.descriptors.spool.keep(self.log.partial)
        self.log.write([b"argosy: the shim of this unit was killed; its guard goes on"])
        try:
            with open("state.json") as f:
                state = json.load(f)
        except OSError, ValueError:
            state = {}
        self.meta, self.ends, self.notified = state.get("meta", {}), state.get("ends", {}), state.get("said", {})
        self.access, self.events = state.get("access", "none"), state.get("events", [])
        self.kill_signal = state.get("kill_signal", self.kill_signal)
        self.fence.signalled |= state.get("fenced", False)
        if state.get("cgroup"):
            self.group = Group(state["cgroup"])
            self.group.had_oom_kill()
        tracked = {int(pid): info for pid, info in state.get("processes", {}).items()}
        self.processes = {pid: info for pid, info in tracked.items() if start_time(pid) == info["start"]}
        self.was_empty = not self.all_processes()
        for pid, info in self.processes.items():
            if info["main"]:
                self.foreign.watch(pid)
        for info in [info for pid, info in tracked.items() if pid not in self.processes]:  # exit status unknown
            self.record_exit(info["step"], info["main"], {"code": 0, "signal": 0})
            self.emit({"ev": "ended", "step": info["step"], "main": info["main"], "code": 0, "signal": 0})
        self.save()

    # -- the loop --------------------------------------------------------------------

    def run(self) -> None:
        while True:
            link = self.link
            readers = [link.server, self.out_read, self.wake_read, self.notify, *self.starting, *self.foreign.pidfds]
            writers = []
            if link.client is not None:
                readers.append(link.client)
                if link.waiting:
                    writers.append(link.client)
            try:
                ready, _, _ = select.select(readers, writers, [], self.timeout())
            except InterruptedError:
                ready = []
            self._log_fence()
            if self.out_read in ready:
                self.read_output()
            if self.wake_read in ready:
                self.is_asked_to_exit |= signal.SIGTERM in os.read(self.wake_read, 4096)
            for pipe in [pipe for pipe in self.starting if pipe in ready]:
                self.read_start_result(pipe)
            if self.notify in ready:
                notify.receive(self.notify, self.on_notification)  # before its sender is reaped
            self.reap()
            for pid in self.foreign.take_exited(ready):
                self.foreign_exited(pid)
            link.send()
            if link.server in ready:
                self.accept()
            if link.client is not None and link.client in ready:
                for command in link.receive():
                    self.execute(command)
            self.check_fence()
            if self.may_exit():
                self.read_output()
                self.drop_credentials()
                return

    def timeout(self) -> float:
        if self.quitting:
            return 0.05
        if self.foreign.polled:
            return min(POLL_S, self.fence.timeout()) if self.fence.is_on else POLL_S
        if not self.fence.is_on or (not self.processes and self.was_empty):
            return 30.0
        return self.fence.timeout()

    def may_exit(self) -> bool:
        if self.quitting:
            if self.was_empty:
                return True
            if boottime() > self.quit_deadline:
                self.signal_all(signal.SIGKILL)
                self.quit_deadline = boottime() + 0.2
            return False
        # the unit has ended and no host process connects: exit, too
        is_idle = self.link.client is None and self.was_empty
        if not is_idle:
            self.idle_since = boottime()
        if is_idle and (self.is_asked_to_exit or boottime() - self.idle_since > IDLE_S_MAX):
            return self.save_last_run()
        return False

    def drop_credentials(self) -> None:
        """Remove the unit's secrets: there may be no host process that does it."""
        if self.meta.get("credentials"):
            try:
                child.remove_tree(self.meta["credentials"])
            except OSError:
                pass  # the host process did it

    def save_last_run(self) -> bool:
        """Save for the next shim how the last run ended; returns whether that worked."""
        last_run = {"boot_id": self.boot_id, "meta": self.meta, "ends": self.ends, "said": self.notified}
        try:
            write_atomically("left.json", json.dumps(last_run).encode(), mode=0o600)
        except OSError:
            self.idle_since = boottime()  # tried again after the same time
            return False
        return True

    def load_last_run(self) -> None:
        """Load what the previous shim saved, unless the machine has booted since."""
        try:
            with open("left.json") as f:
                last_run = json.load(f)
            os.unlink("left.json")
        except OSError, ValueError:
            return
        if last_run["boot_id"] == self.boot_id:
            self.meta, self.ends, self.notified = last_run["meta"], last_run["ends"], last_run["said"]

    # -- children ---------------------------------------------------------------------

    def reap(self) -> None:
        ended: list[dict] = []
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                for event in ended:
                    self.emit(event)
                if not self.was_empty:
                    self.was_empty = True
                    mark = self.enforcer.end_run()
                    self._log_fence()
                    self.read_output()
                    self.log.flush()
                    self.descriptors.spool.keep(b"")
                    self.emit({"ev": "empty", **mark})
                return
            if pid == 0:
                for event in ended:
                    self.emit({**event, "left": True})
                return
            for pipe in [pipe for pipe, info in self.starting.items() if info["pid"] == pid]:
                while pipe in self.starting:  # it is closed by now: all that was written to it can be read
                    self.read_start_result(pipe)
            tracked = self.processes.pop(pid, None)
            if tracked is None:
                continue
            code = os.waitstatus_to_exitcode(status)
            event = {
                "ev": "ended",
                "step": tracked["step"],
                "main": tracked["main"],
                "code": max(code, 0),
                "signal": max(-code, 0),
                **self.fence.mark(),
            }
            if os.WIFSIGNALED(status) and os.WCOREDUMP(status):
                event["dumped"] = True
            is_counted = self.group is not None and self.group.had_oom_kill()
            if is_counted or (code == -signal.SIGKILL and KERNEL_LOG.was_killed(pid)):
                event["oom"] = True
            self.record_exit(tracked["step"], tracked["main"], event)
            self.read_output()
            ended.append(event)

    def start(self, command: dict) -> None:
        for warning in command.get("warnings", ()):  # first, because that may wait for the disk
            self.log.write([b"argosy: " + warning.encode(errors="replace")])
        if self.fence.is_over():
            # the host process may have hung since it asked: another machine may run the unit by now
            self.log.write([b"argosy: the machine's lease is over: not started"])
            self.emit(
                {
                    "ev": "ended",
                    "step": command["step"],
                    "main": command["main"],
                    "code": 0,
                    "signal": int(signal.SIGKILL),
                    "fenced": True,
                }
            )
            return
        self.kill_signal = command.get("kill_signal", int(signal.SIGTERM))
        if command["main"]:
            self.access = command.get("access", "none")
            self.notified = {}
        if command.get("access", "none") != "none":
            command["env"]["NOTIFY_SOCKET"] = "@" + self.descriptors.notify_name
        if command.get("cgroup"):
            self.group = self.group or Group(command["cgroup"]["name"])
            self.group.had_oom_kill()  # ignore those of earlier runs
        # block signals until the child has set its own handlers
        signal.pthread_sigmask(signal.SIG_BLOCK, HANDLED)
        pipe: tuple[int, ...] = ()
        try:
            pipe = error_read, error_write = os.pipe2(os.O_CLOEXEC)
            pid = os.fork()
            if pid == 0:
                for handle in (self.link.server, self.link.client, self.notify):  # the child must not keep them open
                    if handle is not None:
                        os.close(handle.fileno())
                os.close(self.descriptors.lock)
                child.become(
                    command, 0 if self.guarded else self.me["pid"], self.group, self.descriptors.out_write, error_write
                )
        except OSError as error:  # no more processes, or descriptors
            for end in pipe:
                os.close(end)
            self.failed(command["step"], command["main"], EXEC, f"{command['argv'][0]}: {error.strerror}")
            return
        finally:
            signal.pthread_sigmask(signal.SIG_UNBLOCK, HANDLED)
        os.close(error_write)
        os.set_blocking(error_read, False)
        self.was_empty = False
        # its set-up may block: the fence and the rest of the unit do not wait for it
        self.processes[pid] = {"step": command["step"], "main": command["main"], "start": start_time(pid)}
        self.starting[error_read] = {"pid": pid, "program": command["argv"][0], "text": b""}
        self.enforcer.check()  # the lease may have ended since it was read

    def read_start_result(self, pipe: int) -> None:
        """A new process has executed its program (its pipe is closed), or reports why it could not."""
        info = self.starting[pipe]
        try:
            data = os.read(pipe, 65536)
        except BlockingIOError:
            return
        if data:
            info["text"] += data
            return
        os.close(pipe)
        del self.starting[pipe]
        pid = info["pid"]
        tracked = self.processes.get(info["pid"])
        if tracked is None:
            return
        if not info["text"]:
            self.emit({"ev": "started", "step": tracked["step"], "main": tracked["main"], "pid": pid})
            return
        del self.processes[pid]  # ``failed`` reports its end
        status, _, text = info["text"].decode("utf-8", "replace").partition(" ")
        problem = f"{info['program']}: {text}"
        self.log.write([problem.encode()])
        self.failed(tracked["step"], tracked["main"], int(status), problem)

    def failed(self, step: str, main: bool, code: int, text: str) -> None:
        """A command could not be started."""
        self.record_exit(step, main, {"code": code, "signal": 0})
        self.emit({"ev": "failed", "step": step, "main": main, "error": text, "code": code})

    def record_exit(self, step: str, main: bool, event: dict) -> None:
        """Keep an exit status for a host process that connects later."""
        if not step.startswith(SESSION):
            self.ends["main" if main else step] = event

    def adopt(self, pid: int, step: str, main: bool) -> None:
        self.processes[pid] = {"step": step, "main": main, "start": start_time(pid)}
        self.emit({"ev": "started", "step": step, "main": main, "pid": pid})

    def all_processes(self) -> list[int]:
        """All processes of the unit."""
        found = descendants(os.getpid())
        if self.group is not None:
            found += [pid for pid in self.group.members() if pid not in found]
        return found

    def signal_all(self, number: int) -> None:
        send_signal(self.all_processes(), number)

    # -- notifications, and the main process ----------------------------------------

    def on_notification(self, sender: tuple[int, ...], fields: dict[str, str]) -> None:
        """Handle a message of sd_notify(3), if NotifyAccess= permits its sender."""
        if not self.may_notify(sender[0]):
            return
        pid = fields.get("MAINPID", "")
        if pid.isascii() and pid.isdigit() and len(pid) <= 10:
            self.set_main(int(pid))
        if set(fields) <= {"WATCHDOG"}:  # frequent, and useless later
            if fields and self.link.client is not None:
                self.link.push({"ev": "notify", "said": fields})
            return
        self.notified.update({k: v for k, v in fields.items() if k in notify.KEPT_FIELDS})
        self.emit({"ev": "notify", "said": fields})

    def may_notify(self, sender: int) -> bool:
        tracked = self.processes.get(sender)
        if self.access == "main":
            return tracked is not None and tracked["main"]
        if self.access == "exec":
            return tracked is not None
        return self.access == "all" and sender in self.all_processes()

    def set_main(self, pid: int) -> bool:
        """Make another process of the unit the main one; returns whether it belongs to the unit."""
        if pid not in self.all_processes():
            return False
        if self.processes.get(pid, {}).get("main"):
            return True
        for tracked in self.processes.values():
            if tracked["main"]:
                tracked.update(main=False, step="former")
        self.foreign.watch(pid)  # first, because it may end at any moment
        self.adopt(pid, "start.0", True)
        return True

    def foreign_exited(self, pid: int) -> None:
        """A main process that is not a child has ended; its exit status is unknown."""
        tracked = self.processes.pop(pid, None)
        if tracked is not None:  # otherwise it had become a child, and was reaped
            event = {
                "ev": "ended",
                "step": tracked["step"],
                "main": tracked["main"],
                "code": 0,
                "signal": 0,
                **self.fence.mark(),
            }
            self.record_exit(tracked["step"], tracked["main"], event)
            self.emit(event)

    def find_main(self, command: dict) -> None:
        """Find the main process of a forking service: named in its PID file, or the only one left."""
        path = command.get("pid_file")
        if path:
            try:
                pid = int(child.read_small(path).strip())
            except (OSError, ValueError) as error:
                self.emit({"ev": "main", "found": False, "error": f"PIDFile {path}: {error}"})
                return
            found = self.set_main(pid)
            error = "" if found else f"PIDFile {path}: process {pid} does not belong to this unit"
            self.emit({"ev": "main", "found": found, "error": error})
            return
        sessions = {pid for pid, tracked in self.processes.items() if tracked["step"].startswith(SESSION)}
        left = [pid for pid in self.all_processes() if pid not in sessions]
        children = [pid for pid in left if parent_of(pid) == os.getpid()]
        # it must be found twice: while a service becomes a daemon, it has short-lived processes
        candidate = self.candidate
        self.candidate = children[0] if len(children) == 1 else 0
        if command.get("guess") and candidate and candidate == self.candidate:
            self.emit({"ev": "main", "found": self.set_main(candidate), "error": ""})
        else:
            self.emit({"ev": "main", "found": False, "running": bool(left), "error": ""})

    def tidy(self, command: dict) -> None:
        """Remove a run's runtime directories, files and control group."""
        left = [(child.remove_tree, path) for path in command["directories"]]
        for remove, path in [*left, *((os.unlink, path) for path in command["files"])]:
            try:
                remove(path)
            except OSError:
                pass
        if self.group is not None and self.was_empty:
            self.group.remove()

    def kill(self, command: dict) -> None:
        if command.get("step"):  # an operator's session ends
            groups = [-pid for pid, tracked in self.processes.items() if tracked["step"] == command["step"]]
            send_signal(groups, command["signal"])  # each leads a process group
        elif command["whole"]:
            self.signal_all(command["signal"])
        else:
            for pid, tracked in self.processes.items():  # the main process, and a step that runs
                if tracked["step"] != "former" and not tracked["step"].startswith(SESSION):
                    send_signal([pid], command["signal"])
        self.reap()
        if self.was_empty:
            self.emit({"ev": "empty"})

    def check_fence(self) -> None:
        self.enforcer.check()
        self._log_fence()

    def _signal_for_fence(self, number: int) -> None:
        self.signal_all(self.kill_signal if number == signal.SIGTERM else number)

    def _log_fence(self) -> None:
        while self.enforcer.notes:
            self.log.write([b"argosy: " + self.enforcer.notes.popleft().encode()])

    # -- the host process ----------------------------------------------------------------

    def accept(self) -> None:
        """Accept a connection, and send the whole state."""
        self.link.accept()
        pending = self.events
        self.events = []
        self.emit(
            {
                "ev": "hello",
                "me": self.me,
                "meta": self.meta,
                "pending": pending,
                "processes": {str(p): k for p, k in self.processes.items()},
                "ends": self.ends,
                "empty": self.was_empty,
                "said": self.notified,
                "fenced": self.fence.is_on,
            }
        )

    def execute(self, command: dict) -> None:
        op = command["op"]
        if op == "run":
            self.start(command)
        elif op == "kill":
            self.kill(command)
        elif op == "find_main":
            self.find_main(command)
        elif op == "tidy":
            self.tidy(command)
        elif op == "meta":
            invocation = command["meta"].get("invocation")
            if invocation != self.meta.get("invocation"):
                self.ends = {}
                self.notified = {}
                record_run(".", str(invocation))
            self.meta = command["meta"]
        elif op == "quit":
            self.quitting = True
            self.signal_all(signal.SIGKILL)
            self.quit_deadline = boottime() + 0.2
        self.save()

    def emit(self, event: dict) -> None:
        """Send an event to the host process, or keep it until the host returns."""
        if self.link.client is not None:
            self.link.push(event)
        if self.link.client is None and event["ev"] != "hello":
            self.events.append(event)
            del self.events[:-EVENTS_MAX]
        self.save()

    def save(self) -> None:
        """Write the state file, atomically."""
        state = {
            "shim": self.me,
            "meta": self.meta,
            "ends": self.ends,
            "said": self.notified,
            "access": self.access,
            "kill_signal": self.kill_signal,
            "events": self.events,
            "fenced": self.fence.signalled,
            "cgroup": self.group.name if self.group else "",
            "processes": {str(p): k for p, k in self.processes.items()},
        }
        try:
            write_atomically("state.json", json.dumps(state).encode())
        except OSError:
            pass  # a full disk must not stop the unit

    def read_output(self) -> None:
        for _ in range(OUTPUT_BYTES_TURN // READ_BYTES):
            try:
                if not self.descriptors.spool.take(self.out_read, self.log):
                    return
            except BlockingIOError:
                return
