"""Write a module for Kraken: make a Module, mark its functions, and call run().

This file needs Python 3.9 or later and nothing else. Keep it beside your program.
"""

from __future__ import annotations

import itertools
import json
import os
import socket
import sys
import threading
import traceback
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from queue import SimpleQueue
from typing import Any, Optional, TypeVar

__all__ = [
    "Actual",
    "Cancelled",
    "Failed",
    "Instance",
    "Module",
    "Object",
    "Permanent",
    "Resource",
    "Seen",
    "Task",
]

_Json = dict[str, Any]
#: What one look has shown, by path. None says that a value is not known any more.
Seen = Mapping[str, object]

_REFUSED = 1
_NO_METHOD = -32601
_encode = json.JSONEncoder(separators=(",", ":"), allow_nan=False).encode


class Failed(Exception):
    """Another try may help. Any other exception says the same, and is logged with its traceback."""


class Permanent(Failed):
    """No try can help until something else is asked for."""


class Cancelled(Failed):
    """The attempt was cancelled, or is late."""

    def __init__(self) -> None:
        super().__init__("cancelled")


class Object:
    """A node, or an object of another kind. It has only the paths that module.yaml names."""

    __slots__ = ("cfg", "dsc", "kind", "labels", "name", "namespace", "revision", "uid")

    def __init__(self, sent: _Json) -> None:
        self.uid: str = sent["uid"]
        self.kind: str = sent["kind"]
        self.namespace: str | None = sent.get("namespace")
        self.name: str = sent["name"]
        self.labels: dict[str, str] = sent.get("labels", {})
        #: What is asked of it, by path.
        self.cfg: _Json = sent["cfg"]
        #: What was last seen of it, by path. Empty in a watch.
        self.dsc: _Json = sent["dsc"]
        #: In a watch: the revision of its last change.
        self.revision: int = sent.get("revision", 0)

    def __repr__(self) -> str:
        return f"<{self.kind} {self.name} cfg={self.cfg} dsc={self.dsc}>"


class Task:
    """One attempt at a mutation of one object."""

    def __init__(self, module: Module, mutation: str, item: _Json) -> None:
        self.mutation = mutation
        self.object = Object(item["object"])
        self.attempt: str = item["attempt"]
        #: What the stars of the mutation's paths stand for.
        self.bindings: list[str] = item["bindings"]
        #: The values to which the mutation leads, by path.
        self.to: _Json = item["to"]
        #: The seconds that the attempt was given.
        self.timeout: float = item["withinMs"] / 1000
        self._module = module
        self._cancelled = threading.Event()
        self._ended: _Json | None = None

    def sleep(self, seconds: float) -> None:
        """Wait. Raise Cancelled as soon as the attempt is cancelled, or is late."""
        if self._cancelled.wait(seconds):
            raise Cancelled

    def progress(self, text: str) -> None:
        """Tell people how far it is."""
        self._module._notify("progress", attempt=self.attempt, text=text)

    def end(self, error: Exception | None = None) -> None:
        """End this attempt before the rest of its batch."""
        self._ended = {} if error is None else _failure(error)
        self._module._notify("ended", attempt=self.attempt, **self._ended)


class Instance:
    """The desired state of one resource."""

    def __init__(self, sent: _Json) -> None:
        #: Its key in Cfg.
        self.name: str = sent["name"]
        #: The thing that it controls: its identity settings, or else its key.
        self.identity: str = sent["identity"]
        #: Whether it is to exist, or to run.
        self.present: bool = sent["present"]
        #: Its declared settings, with templates rendered.
        self.settings: _Json = sent["settings"]


@dataclass
class Actual:
    """The actual state of one resource."""

    exists: bool
    #: Where a value means the same as the declared one, return the declared one.
    settings: _Json = field(default_factory=dict)
    #: The differences that no setting shows.
    drift: list[str] = field(default_factory=list)
    #: Whether recover has work that must not wait for other resources.
    urgent: bool = False


class Resource:
    """The resource type of module.yaml. Implement observe and apply, and pass it to Module."""

    def observe(self, instance: Instance) -> Actual:
        """Return the actual state, and change nothing. An exception means unknown."""
        raise NotImplementedError("observe")

    def apply(self, instance: Instance) -> None:
        """Make the declared settings true and leave the others, or remove the instance."""
        raise NotImplementedError("apply")

    def observe_all(self, instances: list[Instance]) -> Sequence[Actual | Exception]:
        """Observe many instances, and return the results in their order."""
        return [_attempt(self.observe, one) for one in instances]

    def apply_all(self, instances: list[Instance]) -> Sequence[Exception | None]:
        """Change a batch, and return the results in its order."""
        return [_attempt(self.apply, one) for one in instances]

    def save(self, instance: Instance) -> dict[str, str]:
        """Return what restore needs besides the settings, by setting or by "state"."""
        return {}

    def restore(self, instance: Instance, saved: dict[str, str]) -> None:
        """Go back to the earlier state and settings, which the instance has."""
        self.apply(instance)

    def refresh(self, instance: Instance, how: str) -> None:
        """Do a "restart" or a "reload". The type must declare refresh."""
        raise NotImplementedError("refresh")

    def recover(self, instance: Instance) -> None:
        """Do only the urgent part of a change. The type must declare recover."""
        raise NotImplementedError("recover")


_Result = TypeVar("_Result")


def _attempt(act: Callable[[Instance], _Result], instance: Instance) -> _Result | Exception:
    try:
        return act(instance)
    except Exception as error:
        return error


def _serve(resource: Resource, action: str, sent: list[_Json]) -> list[_Json]:
    instances = [Instance(one) for one in sent]
    if action == "observe":
        return [_observed(one) for one in resource.observe_all(instances)]
    if action == "apply":
        ends = resource.apply_all(instances)
        return [_failure(one) if isinstance(one, Exception) else {} for one in ends]
    if action == "save":
        return [{"saved": resource.save(instances[0])}]
    if action == "restore":
        resource.restore(instances[0], sent[0]["saved"])
    elif action == "refresh":
        resource.refresh(instances[0], sent[0]["how"])
    elif action == "recover":
        resource.recover(instances[0])
    else:
        raise Failed(f"there is no action {action}")
    return [{}]


def _observed(result: object) -> _Json:
    if isinstance(result, Actual):
        return vars(result)
    wrong = Failed(f"observe has returned {type(result).__name__}, not Actual")
    return _failure(result if isinstance(result, Exception) else wrong)


_Look = TypeVar("_Look", bound=Callable[[Object], Optional[Seen]])
_LookAll = TypeVar("_LookAll", bound=Callable[[list[Object]], Sequence[Optional[Seen]]])
_Act = TypeVar("_Act", bound=Callable[[Object, Task], object])
_ActAll = TypeVar("_ActAll", bound=Callable[[list[Task]], object])


def _explain(error: Exception) -> str:
    if isinstance(error, Failed):
        return str(error)
    traceback.print_exception(type(error), error, error.__traceback__)
    return f"{type(error).__name__}: {error}"


def _failure(error: Exception) -> _Json:
    return {"error": _explain(error), "permanent": isinstance(error, Permanent)}


def _beside(work: Callable[[], object]) -> None:
    """Run on a thread whose end is that of the program, so that the agent starts it again."""

    def run() -> None:
        try:
            work()
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)

    threading.Thread(target=run, daemon=True).start()


class Module:
    """The module. Its attributes are set when run() has begun."""

    def __init__(self, resource: Resource | None = None) -> None:
        self._resource = resource
        #: The configuration: the defaults of module.yaml, and what is set for this node.
        self.config: _Json = {}
        #: The sockets of program.listens, in that order.
        self.sockets: list[socket.socket] = []
        self._look: Callable[[list[Object]], Sequence[Seen | None]] = lambda them: [{}] * len(them)
        self._mutations: dict[str, Callable[[list[Task]], object]] = {}
        self._requests: SimpleQueue[tuple[_Json, list[Task]]] = SimpleQueue()
        self._inboxes: dict[int, SimpleQueue[_Json]] = {}
        self._tasks: set[Task] = set()
        self._numbers = itertools.count(1)
        self._writing = threading.Lock()
        self._place: _Json = {}

    @property
    def node(self) -> str:
        """The name of this node."""
        return self._given("node")

    @property
    def data(self) -> Path:
        """A folder of its own, which outlives restarts and releases."""
        return Path(self._given("data"))

    def _given(self, name: str) -> str:
        if name not in self._place:
            raise RuntimeError(f"module.{name} is known once run() has begun; use it in a function")
        return str(self._place[name])

    def discover(self, look: _Look) -> _Look:
        """Mark the function that looks at an object."""

        def guarded(one: Object) -> Seen | None:
            try:
                if (seen := look(one)) is not None:
                    return seen
                why = f"{look.__name__} has returned None, not values by path"
            except Exception as error:
                why = _explain(error)
            self._notify("log", text=f"cannot poll {one.name}: {why}")
            return None

        self._look = lambda them: [guarded(one) for one in them]
        return look

    def discover_all(self, look: _LookAll) -> _LookAll:
        """Mark a function that looks at several objects, and answers in their order."""
        self._look = look
        return look

    def mutate(self, *mutations: str) -> Callable[[_Act], _Act]:
        """Mark the function that carries out these mutations."""

        def mark(act: _Act) -> _Act:
            def each(tasks: list[Task]) -> None:
                for task in tasks:
                    try:
                        task.sleep(0)
                        act(task.object, task)
                    except Exception as error:
                        task._ended = _failure(error)
                    # Its deadline may pass while the others are carried out.
                    if task is not tasks[-1]:
                        self._notify("ended", attempt=task.attempt, **(task._ended or {}))

            self.mutate_all(*mutations)(each)
            return act

        return mark

    def mutate_all(self, *mutations: str) -> Callable[[_ActAll], _ActAll]:
        """Mark a function that carries out a batch. Its end is that of each task not yet ended."""

        def mark(act: _ActAll) -> _ActAll:
            self._mutations.update(dict.fromkeys(mutations, act))
            return act

        return mark

    def observe(self, of: Object, seen: Seen, age: float = 0) -> None:
        """Report unasked what a look has shown that began so many seconds ago."""
        self._notify("observe", uid=of.uid, seen=seen, ageMs=round(age * 1000))

    def event(self, of: Object, text: str) -> None:
        """Put something on the record of an object."""
        self._notify("event", uid=of.uid, text=text)

    def metric(self, name: str, value: float) -> None:
        """Set a metric."""
        self._notify("metric", name=name, value=value)

    def secret(self, name: str) -> str:
        """Open a secret that is in reach.secrets."""
        return str(self._ask("secret", name=name)["text"])

    def write(self, *ops: _Json) -> int:
        """Write objects of a kind that is in reach.owns, all or none, and return the revision.

        Each has kind and name, then cfg or delete, and may have namespace, labels and expect.
        """
        return int(self._ask("write", ops=ops)["revision"])

    def propose(self, of: Object, path: str, value: object, why: str) -> None:
        """Decide a path that is in reach.proposes. None unsets it."""
        self._ask("propose", uid=of.uid, path=path, value=value, why=why)

    def watch(
        self, kind: str, changed: Callable[[list[Object]], object], selector: str | None = None
    ) -> None:
        """Have a thread call a function with all objects of a kind: now, and after each change."""
        inbox = self._inboxes[self._ask("watch", kind=kind, selector=selector)["watch"]]

        def follow() -> None:
            objects: dict[str, Object] = {}
            while True:
                news = inbox.get()["params"]
                objects.update((one["uid"], Object(one)) for one in news["objects"])
                for uid in news["gone"]:
                    del objects[uid]
                if inbox.empty():
                    changed(list(objects.values()))

        _beside(follow)

    def run(
        self,
        start: Callable[[], object] = lambda: None,
        check: Callable[[_Json], object] = lambda _: None,
        stop: Callable[[], object] = lambda: None,
    ) -> None:
        """Serve until the agent ends the module.

        start runs before all else. check is given each configuration, and refuses it by raising.
        stop runs before an end in good order, and has three seconds.
        """
        if sys.stdin.isatty():
            sys.exit("an agent runs this program; try it with kraken module test")
        self._start, self._check, self._stop = start, check, stop
        count = int(os.environ.pop("LISTEN_FDS", 0))
        self.sockets = [socket.socket(fileno=3 + number) for number in range(count)]
        # What the module and its children print and read must not meet the protocol.
        self._input, self._output = os.fdopen(os.dup(0), "rb"), os.fdopen(os.dup(1), "wb")
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.dup2(2, 1)
        sys.stdout.flush()
        sys.stdout = sys.stderr
        # Stacks count against the limit of memory.
        threading.stack_size(1 << 20)
        _beside(self._read)
        self._work()

    def _read(self) -> None:
        for line in self._input:
            message = json.loads(line)
            method, params = message.get("method"), message.get("params", {})
            if method is None:
                self._inboxes[message["id"]].put(message)
            elif method == "watched":
                self._inboxes[params["watch"]].put(message)
            elif method == "cancel":
                for task in self._tasks.copy():
                    if task.attempt in params["attempts"]:
                        task._cancelled.set()
            elif "id" in message:
                # Here, as the next line may cancel them.
                tasks = [Task(self, params["mutation"], item) for item in params.get("items", ())]
                self._tasks.update(tasks)
                self._requests.put((message, tasks))

    def _work(self) -> None:
        while True:
            request, tasks = self._requests.get()
            number, method = request["id"], request["method"]
            try:
                result = self._carry_out(method, request["params"], tasks)
                if result is None:
                    self._send(id=number, error={"code": _NO_METHOD, "message": f"no {method}"})
                else:
                    self._send(id=number, result=result)
            except Exception as error:
                self._send(id=number, error={"code": _REFUSED, "message": _explain(error)})
            self._tasks.difference_update(tasks)

    def _carry_out(self, method: str, params: _Json, tasks: list[Task]) -> _Json | None:
        if method == "discover":
            return {"seen": self._look([Object(one) for one in params["objects"]])}
        if method == "resource" and self._resource:
            return {"results": _serve(self._resource, params["action"], params["instances"])}
        if method == "mutate":
            rest = self._mutate(params["mutation"], tasks)
            return {"ended": [rest if task._ended is None else task._ended for task in tasks]}
        if method in ("initialize", "configure"):
            self._check(params["config"])
            self.config = params["config"]
        if method == "initialize":
            self._place = params
            self._start()
            for _ in range(1, params["parallel"]):
                _beside(self._work)
            return {"protocol": 1}
        if method == "shutdown":
            self._stop()
        return {} if method in ("configure", "ping", "shutdown") else None

    def _mutate(self, mutation: str, tasks: list[Task]) -> _Json:
        if mutation not in self._mutations:
            return _failure(Permanent(f'no function is marked @module.mutate("{mutation}")'))
        try:
            self._mutations[mutation](tasks)
        except Exception as error:
            return _failure(error)
        return {}

    def _ask(self, method: str, **params: object) -> _Json:
        number = next(self._numbers)
        inbox = self._inboxes[number] = SimpleQueue()
        self._send(id=number, method=method, params=params)
        answer = inbox.get()
        if method != "watch" or "error" in answer:
            del self._inboxes[number]
        if error := answer.get("error"):
            raise (Permanent if error["code"] == _REFUSED else Failed)(error["message"])
        return dict(answer["result"])

    def _notify(self, method: str, **params: object) -> None:
        self._send(method=method, params=params)

    def _send(self, **message: object) -> None:
        line = (_encode({"jsonrpc": "2.0", **message}) + "\n").encode()
        with self._writing:
            self._output.write(line)
            self._output.flush()
