"""Finds the line of raft.py that explains a failure. This file belongs to the kit.

Nothing here fails a test. It runs only after a failure, so correct code pays nothing for it.
"""

import ast
import linecache
import os
from collections.abc import Iterator
from difflib import get_close_matches
from textwrap import shorten
from traceback import walk_stack, walk_tb
from types import FrameType, UnionType
from typing import Any, NamedTuple, get_args, get_origin

import raftkit as kit
from kit_fields import ADDRESS, describe

HERE = os.path.dirname(kit.__file__)
# Where reports say that the files are, also in the grader.
FOLDER = "raft/src/python"
HIDDEN_FILES = {"serve.py", "kit_checks.py", "kit_fields.py"}
KIT_FILES = HIDDEN_FILES | {"dispatch.py", "raftkit.py"}
MAX_FRAMES = 4
MAX_TRACED_LINES = 500

# The fields and results that reach the tests.
STATE = {"term": int, "role": kit.Role, "vote": int | None, "leader": int | None, "commit": int}
REPLIES = {
    "on_pre_vote": kit.VoteReply,
    "on_vote": kit.VoteReply,
    "on_append": kit.AppendReply,
    "on_entries": kit.AppendReply,
    "on_install": kit.InstallReply,
}
# The others. Correct code may give them other types.
FIELDS = {
    "votes": set[int],
    "heard": set[int],
    "log": kit.Log,
    "applied": int,
    "progress": dict[int, kit.Progress],
}
RESULTS = {
    "is_up_to_date": bool,
    "conflict_at": kit.Conflict,
    "step_back": int,
    "durable_index": int,
}


# ---- Exceptions ----------------------------------------------------------------------------------


class Place(NamedTuple):
    file: str
    line: int
    function: str

    def source(self) -> str:
        return linecache.getline(os.path.join(HERE, self.file), self.line).strip()


def places(frames: Iterator[tuple[FrameType, int]]) -> Iterator[Place]:
    for frame, line in frames:
        folder, file = os.path.split(frame.f_code.co_filename)
        if folder == HERE and file not in HIDDEN_FILES:
            yield Place(file, line, frame.f_code.co_name)


def report(message: str, stack: list[Place]) -> dict[str, Any]:
    """Return the protocol's `error`. Its location is the student's last line, if there is one."""
    own = [place for place in stack if place.file not in KIT_FILES] or stack
    traceback = []
    for place in stack[stack.index(own[0]) :][-MAX_FRAMES:] if own else []:
        traceback.append(f'File "{FOLDER}/{place.file}", line {place.line}, in {place.function}')
        traceback.append(f"  {place.source()}")
    location = f"{FOLDER}/{own[-1].file}:{own[-1].line}" if own else None
    message = ADDRESS.sub("", message).replace(HERE, FOLDER)
    return {"message": message, "location": location, "traceback": traceback}


def describe_error(error: BaseException) -> dict[str, Any]:
    stack = list(places(walk_tb(error.__traceback__)))
    if isinstance(error, NotImplementedError):
        return report(str(error), stack) | {"not_implemented": True}
    if isinstance(error, AssertionError) and error.args:
        return report(str(error), stack)

    message = f"{type(error).__name__}: {error}".rstrip(": ")
    if isinstance(error, SyntaxError):
        stack.append(Place(os.path.basename(error.filename or ""), error.lineno or 0, "<module>"))
    elif isinstance(error, AttributeError) and error.name:
        if isinstance(error.obj, kit.Core) and not hasattr(error.obj, "me"):
            message += " (__init__ must first call super().__init__)"
        elif similar := get_close_matches(error.name, dir(error.obj), 1):
            message += f" (did you mean '{similar[0]}'?)"
    return report(message, stack)


# ---- Types ---------------------------------------------------------------------------------------


def has_type(value: Any, kind: Any) -> bool:
    if isinstance(kind, UnionType):
        return any(has_type(value, option) for option in get_args(kind))
    if kind is int:
        return type(value) is int and value >= 0
    similar: dict[type, Any] = {list: (list, tuple), bytes: (bytes, bytearray)}
    kind = get_origin(kind) or kind
    return isinstance(value, similar.get(kind, kind))


def type_errors(subject: str, value: Any, kind: Any) -> Iterator[str]:
    """Describe each part of a value that has the wrong type, as in `self.term is None, but …`."""
    if not has_type(value, kind):
        expected = str(kind).replace("raftkit.", "") if get_args(kind) else kind.__name__
        if type(value) is int and has_type(0, kind):
            expected += ", and not negative"
        yield f"{subject} {shorten(describe(value), 100, placeholder=' …')}, but the expected type is {expected}"
    elif get_origin(kind) in (list, set, dict):
        for item in value.values() if isinstance(value, dict) else value:
            yield from type_errors(f"an item of {subject}", item, get_args(kind)[-1])
    elif type(value).__module__ == kit.__name__ and hasattr(value, "__dataclass_fields__"):
        for name, item in vars(value).items():
            if field := value.__dataclass_fields__.get(name):
                yield from type_errors(f"{type(value).__name__}.{name} is", item, field.type)
            else:
                yield f"{type(value).__name__} has no field '{name}'"


def field_errors(core: object, kinds: dict[str, Any]) -> Iterator[str]:
    for name, kind in kinds.items():
        if hasattr(core, name):
            yield from type_errors(f"self.{name} is", getattr(core, name), kind)


class TypeTracer:
    """Follows one server line by line, and notes where each value of a wrong type first appears."""

    def __init__(self) -> None:
        self.core: Any = None
        self.origins: dict[str, list[Place]] = {}
        self.begin_step([])

    def begin_step(self, out: list[kit.Effect]) -> None:
        self.out = out
        self.stack: list[Place] = []
        self.lines = 0
        self.is_raising = False
        self.wrong_replies: list[str] = []
        self.wrong_results: list[str] = []

    def errors(self) -> list[str]:
        """Return what makes this step's answer invalid."""
        effects = self.out + getattr(getattr(self.core, "log", None), "changes", [])
        wrong_effects = type_errors("out is", effects, list[kit.Effect])
        return [*self.wrong_replies, *field_errors(self.core, STATE), *wrong_effects]

    def suspects(self) -> list[str]:
        return [*self.wrong_results, *field_errors(self.core, FIELDS)]

    def __call__(self, frame: FrameType, event: str, result: Any) -> "TypeTracer | None":
        folder, file = os.path.split(frame.f_code.co_filename)
        if folder != HERE or file in KIT_FILES or self.lines > MAX_TRACED_LINES:
            return None
        self.lines += 1
        if isinstance(frame.f_locals.get("self"), kit.Core):
            self.core = frame.f_locals["self"]

        # A function that an exception leaves also "returns" None.
        name = frame.f_code.co_name
        if event == "return" and not self.is_raising and name in REPLIES | RESULTS:
            wrong = self.wrong_replies if name in REPLIES else self.wrong_results
            wrong += type_errors(f"{name} returned", result, (REPLIES | RESULTS)[name])
        self.is_raising = event == "exception"

        # Whatever is new comes from the line that has just run.
        in_variables = type_errors("", list(frame.f_locals.values()), list[object])
        stack = list(places(walk_stack(frame)))[::-1]
        for error in [*self.errors(), *self.suspects(), *in_variables]:
            self.origins.setdefault(error, self.stack or stack)
        self.stack = stack[:-1] if event == "return" else stack
        return self

    def explain(self, raised: dict[str, Any] | None) -> dict[str, Any] | None:
        """Return the step's error, with the values of wrong types that may have caused it."""
        suspects = self.suspects()
        if raised and os.path.basename(raised["location"] or "").startswith("raft.py"):
            suspects = self.errors() + suspects
        elif errors := self.errors():
            raised = report(f"TypeError: {errors[0]}", self.origins.get(errors[0], []))
        if raised and suspects and suspects[0] in self.origins:
            file, line, function = self.origins[suspects[0]][-1]
            raised["traceback"].append(f"Earlier, in {function} ({file}:{line}): {suspects[0]}.")
        return raised


# ---- Mistakes that raise no exception ------------------------------------------------------------


def warnings() -> list[str]:
    """Return the suspicious lines of raft.py, such as `self.voet = 2`, without running it."""
    nodes = list(ast.walk(ast.parse("".join(linecache.getlines(os.path.join(HERE, "raft.py"))))))
    attributes = [node for node in nodes if isinstance(node, ast.Attribute)]
    read = {node.attr for node in attributes if isinstance(node.ctx, ast.Load)}
    functions = [node for node in nodes if isinstance(node, ast.FunctionDef)]
    fields = {*STATE, *FIELDS, "snap", "incoming", *vars(kit.Progress(0))}
    methods = {f"self.{function.name}" for function in functions if not function.decorator_list}
    methods |= {
        "self.hard",
        "self.log.last_index",
        "self.log.last_term",
        "self.membership.is_quorum",
        "self.membership.is_voter",
    }
    methods -= {ast.unparse(node) for node in attributes if isinstance(node.ctx, ast.Store)}
    effects = {"self.election_timer", *(kind.__name__ for kind in kit.Effect.__subclasses__())}

    def check(node: ast.AST, variables: set[str], parameters: set[str]) -> Iterator[str]:
        match node:
            case ast.Expr(ast.Call(callee)) if ast.unparse(callee) in effects:
                yield "creates an effect, but does not append it to `out`"
            case ast.Expr(ast.Attribute()):
                yield "does nothing; a call needs parentheses"
            case ast.Expr(ast.Compare() | ast.BinOp()):
                yield "computes a value, but neither assigns nor returns it"
            case ast.Assign([ast.Name("out" | "effects" as name)]) if name in parameters:
                yield f"replaces `{name}` with a list that the kit does not see"
            case ast.Assign([ast.Name(name)]) if name in fields - variables:
                yield f"sets a local variable that is never read, and not the field `{name}`"
            case ast.Assign([ast.Attribute(attr=name)]) if name not in read | fields:
                similar = get_close_matches(name, fields) or sorted(fields & set(name.split("_")))
                if similar and not name.startswith("debug_"):
                    yield f"sets `{name}`, which is never read; did you mean `{similar[0]}`?"
            case ast.Assign([ast.Attribute(attr="role")], ast.Constant(str())):
                yield "has a str, but the type of `role` is Role, as in `Role.LEADER`"
            case ast.Compare(ast.Attribute(attr="role"), [op], [ast.Constant(str() as text)]):
                if text not in list(kit.Role) or isinstance(op, (ast.Is, ast.IsNot)):
                    yield "compares a Role with a str that never matches; write `Role.…`"
            case ast.Compare(
                ast.Attribute(attr="term" | "commit"),
                [ast.Is() | ast.IsNot()],
                [ast.Attribute() | ast.BinOp()],
            ):
                yield "compares numbers with `is`, which fails for large ones; use `==`"
            case ast.Assign([ast.Attribute(attr="vote" | "leader")], ast.Constant(0)):
                yield "names server 0; write None for no server"
            case ast.Assign(value=ast.UnaryOp(ast.UAdd())):
                yield "has `=+`, which only assigns; did you mean `+=`?"
            case ast.BoolOp(ast.Or(), [ast.Compare(), ast.Attribute(ast.Name("Role"))]):
                yield "is always true; compare with each role, or use `in`"
            case ast.Call(ast.Attribute(attr="fromkeys"), [_, ast.Call(ast.Name("Progress"))]):
                yield "gives all servers the same `Progress` object"
            case ast.Call(ast.Name("Entry"), [_, ast.Constant(str() | bytes())]):
                yield "creates a command; the `command` of a no-op is None"
            case ast.If() | ast.BoolOp() | ast.UnaryOp() | ast.Compare():
                for operand in ast.iter_child_nodes(node):
                    if isinstance(operand, ast.Attribute) and ast.unparse(operand) in methods:
                        yield f"uses the method `{operand.attr}` without calling it"

    found = []
    for function in functions:
        body = [node for node in ast.walk(function) if isinstance(node, (ast.stmt, ast.expr))]
        names = [node for node in body if isinstance(node, ast.Name)]
        variables = {node.id for node in names if isinstance(node.ctx, ast.Load)}
        parameters = {parameter.arg for parameter in function.args.args}
        # A function may hand a new list, or a variable, to its caller.
        for node in body:
            match node:
                case ast.Return(ast.Name(name)) if function.name in read:
                    parameters.discard(name)
                case ast.Nonlocal(outer):
                    variables.update(outer)
        for node in body:
            for problem in check(node, variables, parameters):
                source = Place("raft.py", node.lineno, function.name).source()
                found.append(f"{FOLDER}/raft.py:{node.lineno}: `{source}` {problem}")
    return list(dict.fromkeys(found))
