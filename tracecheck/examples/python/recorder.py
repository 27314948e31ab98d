"""Writes one server's events in the format that tracecheck reads."""

import copy
import json
import time
from pathlib import Path
from typing import Any


class Recorder:
    def __init__(self, folder: str, run: int, node: str, servers: list[str], inc: int = 1):
        Path(folder).mkdir(parents=True, exist_ok=True)
        self.file = Path(folder, f"{node}-{inc}.jsonl").open("w", encoding="utf-8")
        self.stamp: dict[str, Any] = {"node": node, "inc": inc, "seq": 0}
        self.step: list[dict[str, Any]] = []
        header = {"schema": 1, "run": {"name": "my-raft", "seed": run}, "kit": "my-recorder",
                  "servers": servers, "voters": servers, "durability": "assumed"}
        print(json.dumps(header), file=self.file, flush=True)

    def record(self, action: str, body: dict[str, Any], cause: Any = None) -> dict[str, Any]:
        """Adds an event to the step, and returns its stamp. `cause` is a received stamp."""
        self.stamp = {**self.stamp, "seq": self.stamp["seq"] + 1}
        event = {"t_ns": time.time_ns(), "action": action, "body": body, "cause": cause}
        self.step.append(copy.deepcopy({**self.stamp, **event}))
        return self.stamp

    def end_step(self, state: dict[str, Any] | None = None) -> dict[str, Any]:
        """Writes the step's events. Returns the stamp for the messages that the step sends."""
        for event in self.step:
            print(json.dumps({**event, "state": state}), file=self.file)
        self.step.clear()
        self.file.flush()
        return self.stamp
