"""An actor's queue: messages, urgent actions, and the flag that says whether a dispatcher has it.

Any thread may put something into it.  Scheduling is a flag and a second check: a producer appends, then
checks ``awake``; the consumer clears ``awake``, then checks the queues again.  So one of them always
notices the other, and a message to a busy actor costs an append and a test.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from typing import Any, ClassVar, Protocol

from pykka import ActorDeadError

from .dispatch import Dispatcher, Turn
from .errors import DeliveryError
from .pykka_internals import ActorStop, Envelope
from .task import Asked


class MailboxFullError(DeliveryError):
    """The mailbox of the addressed actor holds its limit of messages."""

    code: ClassVar[str] = "MailboxFullError"


class ActorClass(Protocol):
    """What a mailbox reads from the class of its actor."""

    __name__: str
    mailbox_messages_max: int
    mailbox_overflow: str
    is_dismantled: bool
    _handlers: dict[type, Callable[[Any, Any], Any]]


#: The queue of every actor that has got no message yet: nothing is ever put into it.
NOTHING: deque[Any] = deque(maxlen=0)
_APPEND: Callable[[Any], None] = NOTHING.append
_TAKE: Callable[[], Any] = NOTHING.popleft
#: Guards flags of all mailboxes that several threads may set; held for a few instructions.
lock = threading.Lock()


def _is_stop(item: Any) -> bool:
    return isinstance(item.message if type(item) is Envelope else item, ActorStop)


class Inbox:
    """Holds what an actor has to handle; :class:`~kernel.mailbox.Mailbox` adds its life cycle."""

    __slots__ = (
        "__weakref__",
        "actions",
        "actor_class",
        "append",
        "awake",
        "closed",
        "dispatcher",
        "path",
        "ref",
        "room",
        "scheduled_at",
        "stats",
        "take",
        "urgent",
        "user",
    )

    def __init__(self, actor_class: Any) -> None:
        self.user: deque[Any] = NOTHING  # created with the first message: it is larger than everything else here
        self.append: Callable[[Any], None] = _APPEND  # the queue's own methods: compiled code would look them up
        self.take: Callable[[], Any] = _TAKE  # for each message
        self.room = 0  # messages that may wait; -1 after the end
        self.awake = True  # the dispatcher has it; until it is bound, messages wait for the first run
        self.actions: deque[Callable[[], Any]] | None = None  # come before messages
        self.urgent = False  # there is something else to do than to handle the next message
        self.closed = False
        self.actor_class: ActorClass = actor_class
        self.dispatcher: Dispatcher = None  # type: ignore[assignment]
        self.scheduled_at = 0.0
        self.stats: Any = None  # :class:`~kernel.stats.Stats` in a system
        self.path = ""
        self.ref: Any = None

    # -- putting ---------------------------------------------------------------

    def push(self, item: Any) -> None:
        """Queue a message, or an ask; after the end of the actor it is a dead letter."""
        if self.room <= len(self.user) and not self._make_room(item):  # in this order: see _make_room
            return
        self.append(item)
        if not self.awake:
            self.wake()

    def post(self, action: Callable[[], Any]) -> None:
        """Run ``action`` in the actor's own turn, before ordinary messages."""
        if self.actions is None:
            with lock:
                if self.actions is None:
                    self.actions = deque()
        self.actions.append(action)
        self.urgent = True
        if not self.awake:
            self.wake()

    def begin(self) -> None:
        """The first run; the messages that have come before wait for it."""
        self.scheduled_at = self.dispatcher.clock()
        self.dispatcher.enqueue(self)

    def wake(self) -> None:
        """Hand the mailbox to its dispatcher unless it is there already."""
        if self.closed:
            self.bury_all()
            return
        if self.dispatcher.may_block:
            with lock:
                if self.awake:
                    return
                self.awake = True
        else:  # two threads at once would queue it twice: on a single thread that is harmless, and a lock is not free
            self.awake = True
        self.begin()

    def shut(self) -> bool:
        """Take no more messages; False if that was so already."""
        with lock:
            if self.closed:
                return False
            self.closed = True
            self.room = -1
        self.awake = False
        self.urgent = True
        return True

    def run(self, budget: int, turn: Turn) -> None:
        """Handle what is queued."""
        raise NotImplementedError

    def _make_room(self, item: Any) -> bool:
        """Create the queue, or apply the overflow policy; True when the item may be queued."""
        if self.user is NOTHING:  # whoever sees that there is room sees the new queue, too: it is set first
            with lock:
                if self.user is NOTHING:
                    user: deque[Any] = deque()
                    self.append = user.append
                    self.take = user.popleft
                    self.user = user
                    if not self.closed:
                        self.room = self.actor_class.mailbox_messages_max
        if self.closed or len(self.user) < self.room or _is_stop(item):
            return True
        if self.actor_class.mailbox_overflow == "drop_oldest":
            kept = []
            try:
                while _is_stop(oldest := self.user.popleft()):
                    kept.append(oldest)  # requests to stop are never dropped
                self._bury(oldest, "overflow")
            except IndexError:
                pass
            self.user.extendleft(reversed(kept))
            return True
        error = MailboxFullError(
            f"mailbox of {self.path or self.ref} is full: it holds its limit of {self.room} messages"
        )
        self.count_dead("overflow")
        asker = self.asker(item)
        if asker is not None:
            asker.set_exception((MailboxFullError, error, None))
        return False

    # -- Pykka's inbox protocol --------------------------------------------------

    def put(self, envelope: Envelope[Any]) -> None:
        """Queue an envelope; asks carry a future to answer."""
        self.push(envelope.message if envelope.reply_to is None else envelope)

    def get(self) -> Envelope[Any]:
        """Take the oldest message as an envelope."""
        item = self.user.popleft()
        return item if type(item) is Envelope else Envelope(item)

    def empty(self) -> bool:
        """Whether no message waits."""
        return not self.user

    # -- dead letters --------------------------------------------------------------

    @staticmethod
    def asker(item: Any) -> Any:
        """What takes the answer to a queued item, or None if nobody waits for one."""
        if isinstance(item, Asked):
            return item
        return item.reply_to if type(item) is Envelope else None

    def bury_all(self) -> None:
        """The actor has ended: count queued messages as dead letters, and drop the actions."""
        if self.actions:
            self.actions.clear()
        while True:
            try:
                self._bury(self.user.popleft(), "dead")
            except IndexError:
                return

    def _bury(self, item: Any, why: str) -> None:
        asker = self.asker(item)
        if asker is not None:
            if isinstance(item.message, ActorStop):
                asker.set(None)
                return
            error: Exception = ActorDeadError(f"{self.ref or self.path} stopped before handling the message")
            if why == "overflow":
                error = MailboxFullError(
                    f"mailbox of {self.path or self.ref} was full: {self.room} newer messages came"
                )
            asker.set_exception((type(error), error, None))
        self.count_dead(why)

    def count_dead(self, why: str) -> None:
        """Count a message that was not handled: ``dead`` or ``overflow``."""
        if self.stats is not None:
            self.stats.dead(why)
