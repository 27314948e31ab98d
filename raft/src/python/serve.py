"""Runs the core in raft.py for the tests. This file belongs to the kit.

It speaks the protocol in labs/book/src/core-protocol.md on standard input and output. After a
failure, the kit sends it three more types of lines: `show`, `trace_types` and `lint`.
"""

import gc
import io
import json
import os
import signal
import sys
from binascii import a2b_base64, b2a_base64
from types import FrameType, ModuleType
from typing import TYPE_CHECKING, Any

if sys.version_info < (3, 10):  # noqa: UP036
    sys.exit(f"lab 2 needs Python 3.10 or later, but {sys.executable} is {sys.version}")

import raftkit as kit
from kit_fields import constants, copy, describe_fields

if TYPE_CHECKING:
    from kit_checks import LineTracer, TypeTracer
    from raft import Raft

Json = dict[str, Any]

VERSION = 1
STUDENT_FILE = "raft.py"
# Where reports say that the files are, also in the grader.
FOLDER = "raft/src/python"
LOOP_CHECK_SECONDS = 0.2
STOPS_PER_COLLECTION = 200

TIMERS = {timer.value: timer for timer in kit.Timer}
TYPES = {
    kit.Vote: "vote",
    kit.PreVote: "pre_vote",
    kit.AppendArgs: "append",
    kit.InstallArgs: "install",
    kit.VoteReply: "vote",
    kit.AppendReply: "append",
    kit.InstallReply: "install",
    kit.Send: "send",
    kit.Reply: "reply",
    kit.SetTimer: "set_timer",
    kit.StopTimer: "stop_timer",
    kit.Accept: "accept",
    kit.Refuse: "refuse",
    kit.Apply: "apply",
    kit.Restore: "restore",
    kit.WriteTerm: "write_term",
    kit.WriteLog: "write_log",
    kit.WriteSnapshot: "write_snapshot",
    kit.Compact: "compact",
}
# Bytes travel as base64, so the tests would decode a str in one of these fields.
BYTES_FIELDS = {
    kit.Entry: "command",
    kit.Apply: "command",
    kit.Snap: "data",
    kit.InstallArgs: "data",
}


# ---- Inputs --------------------------------------------------------------------------------------


def read_entries(entries: list[Json]) -> list[kit.Entry]:
    return [
        kit.Entry(entry["term"], None if entry["command"] is None else a2b_base64(entry["command"]))
        for entry in entries
    ]


def read_request(fields: Json) -> kit.Req:
    kind = fields.pop("type")
    if kind == "append":
        return kit.AppendArgs(
            fields["term"],
            fields["leader"],
            fields["prev_index"],
            fields["prev_term"],
            fields["entries"] and read_entries(fields["entries"]),
            fields["commit"],
        )
    if kind == "install":
        fields["data"] = a2b_base64(fields["data"])
        return kit.InstallArgs(**fields)
    return kit.Vote(**fields) if kind == "vote" else kit.PreVote(**fields)


def read_reply(fields: Json) -> kit.Rep:
    kind = fields.pop("type")
    if kind == "append":
        conflict = fields["conflict"] and kit.Conflict(**fields["conflict"])
        return kit.AppendReply(fields["term"], fields["success"], conflict)
    return kit.InstallReply(**fields) if kind == "install" else kit.VoteReply(**fields)


def read_saved(saved: Json) -> kit.Saved:
    snap = saved["snapshot"]
    return kit.Saved(
        kit.Hard(saved["term"], saved["vote"]),
        snap and kit.Snap(snap["index"], snap["term"], a2b_base64(snap["data"])),
        kit.Log(saved["base_index"], saved["base_term"], read_entries(saved["entries"])),
    )


# ---- Answers -------------------------------------------------------------------------------------


def to_json(value: object) -> object:
    """Convert a value that the JSON encoder does not know."""
    # Most values are entries, so this saves a second call for each command.
    if type(value) is kit.Entry and type(value.command) is bytes:
        return {"term": value.term, "command": b2a_base64(value.command, newline=False).decode()}
    if (field := BYTES_FIELDS.get(type(value))) and isinstance(getattr(value, field), str):
        raise TypeError(f"{type(value).__name__}.{field} is a str, but the expected type is bytes")
    if kind := TYPES.get(type(value)):
        return {"type": kind, **value.__dict__}
    if isinstance(value, (bytes, bytearray)):
        return b2a_base64(value, newline=False).decode()
    if isinstance(value, (kit.Entry, kit.Conflict, kit.Snap)):
        return vars(value)
    raise TypeError(f"an effect contains {value!r}, which is not a type that effects can have")


def remove_repeated_handlers() -> None:
    """All servers share the loggers, so a handler that each one adds would repeat every line."""
    if logging := sys.modules.get("logging"):
        for logger in [logging.root, *logging.root.manager.loggerDict.values()]:
            if len(getattr(logger, "handlers", [])) > 1:
                logger.handlers = list({repr(each): each for each in logger.handlers}.values())


# ---- The program ---------------------------------------------------------------------------------


def checks() -> ModuleType:
    """Import the checks only after a failure, because that takes longer than most runs."""
    import kit_checks

    return kit_checks


class Program:
    """Holds the servers of all runs, by ID."""

    def __init__(self) -> None:
        self.cores: dict[int, Raft] = {}
        self.stops = 0
        self.lines_read = 0
        self.lines_at_last_check = 0
        self.tracer: TypeTracer | None = None
        self.shown: dict[int, LineTracer] = {}

    def answer(self, line: Json) -> Json:
        kind = line["type"]
        if kind == "hello":
            return {"version": VERSION, "can_copy": True, "is_python_kit": True}
        if kind == "stop":
            self.cores.pop(line["id"], None)
            self.shown.pop(line["id"], None)
            # A server with a cycle of references keeps its files open until it is collected.
            self.stops += 1
            if self.stops % STOPS_PER_COLLECTION == 0:
                gc.collect(0)
            return {}
        if kind == "copy":
            try:
                self.cores[line["id"]] = copy(self.cores[line["original"]])
            except Exception:  # noqa: BLE001
                # This is not the student's mistake, so there is nothing to explain.
                return {"error": {"message": "cannot copy this server"}}
            return {}
        if kind == "show":
            return {"fields": self.show(line["id"])}
        if kind == "inspect":
            return {"fields": describe_fields(self.cores[line["id"]], brief=False)}
        if kind == "lint":
            return {"warnings": checks().warnings()}
        if kind == "trace_types":
            self.tracer = checks().TypeTracer()
            return {}

        out: list[kit.Effect] = []
        if self.tracer:
            self.tracer.begin_step(out)
            sys.settrace(self.tracer)
        elif line["id"] in self.shown:
            self.shown[line["id"]].begin_step()
        core = self.start(line, out) if kind == "start" else self.step(line, out)
        state = {
            "term": core.term,
            "role": core.role,
            "vote": core.vote,
            "leader": core.leader,
            "commit": core.commit,
            "last_index": core.log.last_index(),
            "last_term": core.log.last_term(),
        }
        return {"effects": out, "state": state}

    def show(self, server: int) -> dict[str, str]:
        """Describe a server for a report, with the lines that have run since it was last shown.

        A report asks once for the initial fields, and then before and after each step of interest.
        """
        previous = self.shown.get(server)
        self.shown[server] = checks().LineTracer(is_wanted=previous is not None)
        lines = previous.describe() if previous else ""
        return describe_fields(self.cores[server], brief=True) | {
            "lines run": lines or STUDENT_FILE
        }

    def start(self, line: Json, out: list[kit.Effect]) -> "Raft":
        # Imported here, so that a syntax error in the student's file is reported like any other.
        import dispatch

        self.dispatch = dispatch
        # Note the globals before a server can assign itself to one.
        constants()
        config = kit.Config(**line["config"])
        core = dispatch.start(line["me"], config, read_saved(line["saved"]), out)
        self.cores[line["id"]] = core
        remove_repeated_handlers()
        return core

    def step(self, line: Json, out: list[kit.Effect]) -> "Raft":
        dispatch = self.dispatch
        core = self.cores[line["id"]]
        before = core.hard()
        was_leader = core.role is kit.Role.LEADER

        kind = line["type"]
        if kind == "request":
            dispatch.on_request(core, read_request(line["request"]), out)
        elif kind == "reply":
            request, reply = read_request(line["request"]), read_reply(line["reply"])
            dispatch.on_reply(core, line["peer"], request, reply, line["late"], out)
        elif kind == "failed":
            dispatch.on_failed_call(core, line["peer"], read_request(line["request"]))
        elif kind == "timer":
            dispatch.on_timer(core, TIMERS[line["timer"]], out)
        elif kind == "written":
            hard = kit.Hard(line["term"], line["vote"])
            dispatch.on_written(core, kit.Durable(hard, line["last_index"], line["last_term"]), out)
        elif kind == "propose":
            core.on_propose(a2b_base64(line["command"]), out)
        elif kind == "snapshot":
            core.on_snapshot(line["index"], a2b_base64(line["data"]), out)

        dispatch.finish(core, before, was_leader, out)
        return core

    def report_loop(self, _signal: int, frame: FrameType | None) -> None:
        """Print where a long step is. If the kit stops it, its report shows the last such line."""
        is_same_step = self.lines_read == self.lines_at_last_check
        self.lines_at_last_check = self.lines_read
        while frame and os.path.basename(frame.f_code.co_filename) != STUDENT_FILE:
            frame = frame.f_back
        if frame and is_same_step:
            place = f"{frame.f_code.co_name} ({FOLDER}/{STUDENT_FILE}:{frame.f_lineno})"
            os.write(2, f"still running in {place}\n".encode())


def main() -> None:
    program = Program()
    # An exploration keeps many thousands of servers, which each collection would visit.
    gc.set_threshold(100_000)
    if sys.platform != "win32":
        signal.signal(signal.SIGVTALRM, program.report_loop)
        signal.setitimer(signal.ITIMER_VIRTUAL, LOOP_CHECK_SECONDS, LOOP_CHECK_SECONDS)

    # What the student's code prints becomes part of the answer, and what it reads is empty.
    lines, answers = sys.stdin.buffer, sys.stdout.buffer
    sys.stdin = io.StringIO()
    printed = io.BytesIO()
    sys.stdout = sys.stderr = io.TextIOWrapper(printed, "utf-8", "replace", "", write_through=True)
    decode = json.JSONDecoder().raw_decode
    encode = json.JSONEncoder(default=to_json, separators=(",", ":"), check_circular=False).encode

    for line in lines:
        program.lines_read += 1
        try:
            text = encode(program.answer(decode(line.decode())[0]))
        except BaseException as error:  # noqa: BLE001
            text = encode({"error": checks().describe_error(error)})
        if program.tracer or program.shown:
            sys.settrace(None)
        if program.tracer:
            text = encode({"error": program.tracer.explain(json.loads(text).get("error"))})
        if printed.tell():
            output = printed.getvalue().decode(errors="replace")
            text = encode({**json.loads(text), "printed": output})
            printed.seek(0)
            printed.truncate()
        answers.write(f"{text}\n".encode())
        answers.flush()


if __name__ == "__main__":
    try:
        main()
    finally:
        # Otherwise, the traceback of a crash in this file would be lost.
        sys.stderr = sys.__stderr__
