"""Records one Raft server's steps for tracecheck. It needs Python 3.10 or later."""

import itertools
import json
import threading
import time
import zlib
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any


def plain(value: Any) -> Any:
    return getattr(value, "__dict__", None) or repr(value)


def digest(command: Any) -> int | None:
    text = json.dumps(command, sort_keys=True, default=plain)
    return None if command is None else zlib.crc32(text.encode())


def entries(log: Iterable[tuple[int, Any]]) -> list[dict[str, Any]]:
    return [{"term": term, "command": digest(command)} for term, command in log]


class Recorder:
    """The server's lock: each `with recorder:` block is a step.

    `state` returns a dict with term, role, votedFor, commitIndex and log, and optionally
    snapshotIndex and snapshotTerm. The log has the (term, command) of each entry after the
    snapshot, where a no-op's command is None. Create the recorder once the disk has been read.
    """

    def __init__(self, folder: str, me: int | str, voters: Iterable[int | str],
                 state: Callable[[], dict[str, Any]], **start: Any) -> None:
        Path(folder).mkdir(parents=True, exist_ok=True)
        for self.incarnation in itertools.count(1):
            try:
                self.file = Path(folder, f"{me}-{self.incarnation}.jsonl").open("xb", buffering=0)
                break
            except FileExistsError:
                continue
        self.me, self.state, self.lock = me, state, threading.RLock()
        self.depth = self.steps = self.messages = self.base = 0
        self.terms: list[int] = []  # of the entries after `base`
        self.last: dict[str, Any] = {}
        self.facts: dict[str, Any] = {"voters": list(voters), **start}
        self.step()

    def acquire(self) -> None:
        self.lock.acquire()
        self.depth += 1
        self.owner = threading.get_ident()

    def release(self, *_: object) -> None:
        self.depth -= 1
        try:
            if self.depth == 0:
                self.step()
        finally:
            self.lock.release()

    __enter__, __exit__ = acquire, release

    def _is_owned(self) -> bool:
        """Lets `threading.Condition` use this lock."""
        return self.depth > 0 and self.owner == threading.get_ident()

    def set(self, field: str, value: Any) -> None:
        """Adds a field to the step, such as "timeout" or "synced"."""
        with self:
            self.facts[field] = value

    def receive(self, message: str) -> None:
        """Records that the step handles the request or the reply with this ID."""
        with self:
            if "received" in self.facts:
                self.step()
            self.facts["received"] = message

    def send(self, kind: str, to: int | str | None, term: int, **fields: Any) -> str:
        """Records a request to one server, and returns the ID to put into it."""
        with self:
            self.messages += 1
            message = f"{self.me}-{self.incarnation}-{self.messages}"
            if "entries" in fields:
                fields["entries"] = entries(fields["entries"])
            sent = self.facts.setdefault("sent", [])
            sent.append({"id": message, "type": kind, "to": to, "term": term, **fields})
            return message

    def reply(self, request: str, term: int, ok: bool, **fields: Any) -> str:
        """Records the reply to a request, and returns the ID to put into it."""
        return self.send("Reply", None, term, request=request, ok=ok, **fields)

    def apply(self, index: int, command: Any) -> None:
        """Records that the service is about to receive an entry."""
        with self:
            item = {"index": index, "command": digest(command)}
            self.facts.setdefault("applied", []).append(item)

    def apply_snapshot(self, index: int, term: int) -> None:
        """Records that the service is about to load a snapshot."""
        with self:
            item = {"snapshot": {"index": index, "term": term}}
            self.facts.setdefault("applied", []).append(item)

    def step(self) -> None:
        """Writes a step if anything has happened. It finds the writes by comparing terms."""
        state = dict(self.state())
        log = state.pop("log")
        base, base_term = state.pop("snapshotIndex", 0), state.pop("snapshotTerm", 0)
        terms = [term for term, _ in log]
        old = self.terms[base - self.base:] if base >= self.base else None
        if terms != old:
            same = sum(itertools.takewhile(bool, map(int.__eq__, old or [], terms)))
            self.facts["writes"] = [{"from": base + same + 1, "entries": entries(log[same:])}]
        if base != self.base:
            self.facts.update(snapshot={"index": base, "term": base_term}, compacted=base)
        state.update(lastIndex=base + len(terms), lastTerm=terms[-1] if terms else base_term)
        if self.facts or state != self.last:
            self.steps += 1
            line = {"server": self.me, "incarnation": self.incarnation, "step": self.steps,
                    "time": time.time(), "state": state, **self.facts}
            self.file.write(json.dumps(line).encode() + b"\n")
        self.base, self.terms, self.last, self.facts = base, terms, state, {}
