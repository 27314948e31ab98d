// The panels around the diagram: the verdict, the witnesses, the event at the cursor, the state of every server at that
// moment, and the clients' operations. Strings from the trace are always inserted as text, never as markup.

function showVerdict() {
  const { overall, held, notChecked, partlyChecked, waived, obligations, unknown, broken: all } = data.verdict;
  const place = all.indexOf(broken);
  // "run" is not a rule: the trace itself says that the run failed.
  const failed = broken && broken.rule === "run";
  const badge = { fail: broken && (failed ? "✗ failed" : `✗ ${broken.rule} violated`), pass: "✓ passed", unknown: "? unknown" }[overall];
  byId("verdict").className = overall;
  byId("verdict").textContent = waived.length ? `${badge} (waived: ${waived.join(" ")})` : badge;
  const skipped = notChecked ? `${plural(notChecked, "rule")} could not be checked with these events. ` : "";
  const partial = partlyChecked ? `${plural(partlyChecked, "rule")} could be checked only in part. ` : "";
  const passed = `${plural(held, "rule")} held, ${plural(obligations, "obligation")} met. ${skipped}${partial}The other rules did not apply.`;
  const sentence = broken ? broken.sentence
    : overall === "pass" ? (notChecked || partlyChecked || waived.length ? "No rule was violated." : "Every rule held.") : "No violation was found, but some rules could not be judged.";
  const expected = broken ? (broken.expected ? `Expected: ${broken.expected}` : "")
    : overall === "pass" ? passed : `${unknown[0][0]}: ${unknown[0][1].replace(/\.$/, "")}.`;
  const rule = failed ? (isOwnProtocol ? "" : "No rule was violated before the failure.") : broken ? `${broken.rule}: ${broken.says}${broken.source && ` (${broken.source})`}` : "";
  for (const [id, text] of Object.entries({ sentence, expected, rule })) fill(byId(id), ...prose(text));
  const turn = (by) => () => showViolation(all[(place + by + all.length) % all.length]);
  fill(byId("run"),
    ...(all.length > 1 ? [make("p", { className: "turn" },
      make("button", { onclick: turn(-1), ariaLabel: "Previous violation" }, "‹"),
      ` ${place + 1} of ${all.length} violations `,
      make("button", { onclick: turn(1), ariaLabel: "Next violation" }, "›"))] : []),
    make("p", {}, make("b", {}, data.run), data.seed === null ? "" : `, seed ${data.seed}`),
    make("p", { title: data.file }, `${data.file.split(/[\\/]/).pop()}, ${plural(count, "event")}`));
}

/** Names what the witnesses show. A run can fail although no rule was violated. */
function problemName() { return broken?.rule === "run" ? "failure" : "violation"; }

/** Returns the index of an event among all witnesses, including those that are not on the page, or -1. */
function witnessNumber(i) { return broken?.witnesses.findIndex(([event]) => event === i) ?? -1; }

function showStory() {
  if (!broken || !broken.witnesses.length) return fill(byId("story"));
  const item = ([i, name, note], place) => make("li", {}, make("button", {
    className: "witness", disabled: i === null, onclick: () => choose(i), ariaCurrent: i === sight.cursor,
  }, make("b", { className: "badge" }, String(place + 1)), make("span", {},
    make("span", { className: "when" }, i === null ? "not shown" : seconds(time[i])),
    make("b", {}, i === null ? name : `${nodes[node[i]]} ${phrase(i)}`), make("span", { className: "why" }, ...prose(note)))));
  fill(byId("story"), make("h2", {}, `Events that show the ${problemName()}`),
    make("ol", {}, ...broken.witnesses.map(item)));
}

/** Creates a button that selects an event. */
function eventButton(i, mark) {
  return make("button", { className: "way", onclick: () => choose(i) },
    `${mark} ${seconds(time[i])} ${nodes[node[i]]} ${phrase(i)}`);
}

const MAX_EFFECTS = 6;

function showEvent() {
  const i = sight.cursor;
  if (!count) return fill(byId("event"), make("p", {}, "The trace has no events."));
  const came = cause[i] < 0 && cause[step[i]] >= 0 ? step[i] : -1;
  const own = effectsOf(i), effects = own.length ? own : effectsOfStep(i), rest = effects.length - MAX_EFFECTS;
  // Only the reason for a failure is one of the kit's sentences. Other backticks are a user's.
  const format = action(i) === "RunFailed" ? prose : (text) => [text];
  fill(byId("event"),
    make("h2", {}, ...format(`${nodes[node[i]]} ${phrase(i)}`)),
    make("p", { className: "soft" }, `${stamp(i)} ${moment(i)}: ${action(i)}, ${traceOf(i)}`),
    make("dl", {}, ...fields(i).flatMap(([name, value]) => [make("dt", {}, name), make("dd", {}, ...format(value))])),
    questionsAbout(i),
    cause[i] >= 0 ? make("p", {}, make("b", {}, "Caused by"), eventButton(cause[i], "↑")) : null,
    came >= 0 ? make("p", {}, make("b", {}, "In response to"), eventButton(came, "↑")) : null,
    effects.length ? make("p", {}, make("b", {}, own.length ? "Causes" : `Effects of other events on ${nodes[node[i]]} at this time`),
      ...effects.slice(0, MAX_EFFECTS).map((one) => eventButton(one, "↓")), rest > 0 ? `and ${rest} more` : "") : null,
    operationOf(i));
}

const MAX_SPAN_EVENTS = 20;

/** Lists the events, on all nodes, of the outermost span around an event. */
function operationOf(i) {
  const root = outermostSpan.get(i);
  if (root === undefined) return null;
  const events = data.spans.filter(([j, other]) => other === root && action(j) === "Logged").map(([j]) => j);
  const from = Math.max(0, lastUpTo(events, i) - MAX_SPAN_EVENTS / 2);
  return make("p", {}, make("b", {}, `Operation, with ${plural(events.length, "event")}`), eventButton(root, "▸"),
    ...events.slice(from, from + MAX_SPAN_EVENTS).map((j) => eventButton(j, "·")));
}

/** Shows what each node has published since it last started. */
function showPublished(i) {
  const states = new Map();
  for (const [j, fields] of data.published) if (j <= i && lane[j] >= 0) states.set(lane[j], [j, new Map(fields)]);
  const names = [...new Set(data.published.flatMap(([, fields]) => fields.map(([name]) => name)))];
  const row = (of) => {
    const [j, fields] = states.get(of) ?? [-1, new Map()];
    const isOld = inLane[of].some((k) => k > j && k <= i && ["Crash", "NodeStart"].includes(action(k)));
    return make("tr", {}, make("th", { scope: "row" }, lanes[of]),
      ...faultAt(of, "down", i) ? [make("td", { colSpan: names.length, className: "soft" }, "down")]
        : names.map((name) => make("td", {}, isOld ? "" : fields.get(name) ?? "")));
  };
  fill(byId("published"), make("h2", {}, `Node states ${moment(i)}`),
    make("div", { className: "wide" }, make("table", {},
      make("thead", {}, make("tr", {}, ...["", ...names].map((text) => make("th", { scope: "col" }, text)))),
      make("tbody", {}, ...lanes.map((_, of) => of).filter((of) => !isClient(of) || states.has(of)).map(row)))));
}

/** The maximum number of log entries in the table. */
const MAX_ENTRIES = 9;

/** Returns the log indexes in the table: those around the index in the event, or else the last ones. */
function cellsAt(i, logs) {
  const last = Math.max(0, ...logs.map((log) => log.last)), own = Number(field(i, "index") || field(i, "matchIndex"));
  const first = Math.max(1, Math.min(last - MAX_ENTRIES + 1, own > 0 ? own - (MAX_ENTRIES >> 1) : last));
  return Array.from({ length: Math.max(0, Math.min(MAX_ENTRIES, last - first + 1)) }, (_, place) => first + place);
}

function showBeliefs() {
  const i = sight.cursor, servers = lanes.map((_, of) => of).filter((of) => isOwnProtocol ? termParts[of].length : !isClient(of));
  if (data.published.length) showPublished(i);
  if (!count || !records.beliefs.length) return fill(byId("beliefs"));
  const logs = new Map(servers.map((of) => [of, logOf(of, i)]));
  const indexes = cellsAt(i, [...logs.values()]);
  const row = (of) => {
    const now = belief(of, i), log = logs.get(of), down = faultAt(of, "down", i);
    const other = faultAt(of, "paused", i) ? "paused" : faultAt(of, "cut", i)?.text ?? "";
    const role = down ? "down" : !hasBegun(of, i) ? "not started" : data.scripted.includes(of) && !isOwnProtocol ? "simulated by test"
      : now ? ROLES[now.role] : "";
    const entries = indexes.length && log.last < indexes[0]
      ? [make("td", { colSpan: indexes.length, className: "soft" }, log.last ? `ends at ${log.last}` : "empty")]
      : indexes.map((index) => cell(log, now, index));
    return make("tr", { className: role === "leader" ? "leader" : "" }, make("th", { scope: "row" }, lanes[of]),
      make("td", {}, role, other ? make("span", { className: "fault" }, other) : null),
      termCell(now ? now.term : 0), make("td", {}, now && now.vote ? `s${now.vote}` : "–"),
      indexes.length ? make("td", { className: "number" }, now ? String(now.commit) : "–") : null, ...entries);
  };
  const head = ["", "role", "term", "vote", ...(indexes.length ? ["commit"] : [])];
  fill(byId("beliefs"), make("h2", {}, `Server states ${moment(i)}`),
    make("div", { className: "wide" }, make("table", {}, make("thead", {}, make("tr", {},
      ...head.map((text) => make("th", { scope: "col" }, text)),
      ...indexes.map((index) => make("th", { scope: "col", className: "index" }, indexes.at(-1) > 99 && (indexes.at(-1) - index) % 2 ? "" : String(index))))),
    make("tbody", {}, ...servers.map(row)))),
    indexes.length ? make("p", { className: "soft" }, "The numbers in the cells are terms. Filled: known to be committed. ",
      "Underlined: applied. ", data.disks ? "Dashed border: not on disk yet." : "") : null);
}

function termCell(term) {
  const cell = make("td", {}, term ? make("b", { className: "term" }, `t${term}`) : "–");
  if (term) cell.firstChild.style.background = termColour(term);
  return cell;
}

/** Creates the table cell of a log entry. */
function cell(log, now, index) {
  if (index > log.last) return make("td");
  if (index <= log.snapshot) return make("td", {}, make("i", { className: "entry kept", title: `${index}: covered by snapshot` }, "▪"));
  const term = termAt(log, index), committed = now && index <= now.commit;
  const [applied, written] = [index <= log.applied, !data.disks || index <= log.durable];
  const entry = make("i", { className: `entry${applied ? " applied" : ""}${written ? "" : " unwritten"}` }, term ? String(term) : "?");
  entry.title = `${index}: term ${term || "unknown"}${committed ? ", committed" : ""}${applied ? ", applied" : ""}${written ? "" : ", not on disk yet"}`;
  entry.style.borderColor = termColour(term);
  if (committed) [entry.style.background, entry.style.color] = [termColour(term), colours["on-term"]];
  return make("td", {}, entry);
}

/** Shows the operations that contradict each other, or a valid order of those around the one at the cursor. */
function showOperations() {
  const { contradiction, operations, note } = data.clients;
  const chosenOp = count ? about(sight.cursor)[0] : undefined;
  if (contradiction && broken && broken.rule === "K6") showContradiction(contradiction, operations);
  else fill(byId("contradiction"));
  if (!chosenOp || !chosenOp.key || contradiction?.key === chosenOp.key) return fill(byId("operations"));
  const ordered = operations.filter((op) => op.key === chosenOp.key && op.order).sort((a, b) => a.order - b.order);
  const place = ordered.indexOf(chosenOp), from = Math.max(0, place - 3);
  const item = (op) => make("li", { value: op.order, ariaCurrent: op === chosenOp }, operation(op));
  fill(byId("operations"), make("h2", {}, `${chosenOp.name}: ${chosenOp.call}`),
    place < 0 ? make("p", { className: "soft" }, chosenOp.outcome
      ? "This operation is not in any ordering: either it had no effect or no ordering was computed." : "This operation never returned.")
      : make("p", {}, `An order that explains all results for ${JSON.stringify(chosenOp.key)}:`),
    place < 0 ? null : make("ol", { className: "order" }, ...ordered.slice(from, from + 7).map(item)),
    note ? make("p", { className: "soft" }, note) : null);
}

function operation(op) {
  const text = `${op.name} ${op.call}${op.outcome ? ` → ${op.outcome}` : ", never returned"}`;
  return op.from === null ? text : make("button", { className: "way", onclick: () => choose(op.from) }, text);
}

function showContradiction(found, operations) {
  const shown = found.operations.map((op) => operations[op]);
  const times = [...new Set(shown.flatMap((op) => [op.from, op.to ?? count]))].sort((a, b) => a - b);
  const part = (i) => times.indexOf(i) / Math.max(1, times.length - 1) * 100;
  const item = (op, place) => {
    const bar = make("span", { className: `bar${found.needed[place] ? "" : " loose"}` });
    bar.style.marginLeft = `${part(op.from)}%`;
    bar.style.width = `${Math.max(2, part(op.to ?? count) - part(op.from))}%`;
    return make("li", {}, operation(op), bar);
  };
  const order = found.order.map((op) => make("li", {}, operation(operations[op])));
  const left = found.leftOut.map((op) => operations[op].name).join(", ");
  const could = found.couldFind.slice(0, 4).map((value) => JSON.stringify(value)).join(" or ");
  fill(byId("contradiction"),
    make("h2", {}, `These operations on ${JSON.stringify(found.key)} have no valid order`),
    make("ul", { className: "bars" }, ...shown.map(item)),
    found.needed.includes(false) ? make("p", { className: "soft" }, "Grey operations may have taken effect at any time.") : null,
    order.length ? make("p", {}, left ? `The closest valid order does not include ${left}:` : "The closest valid order:") : null,
    order.length ? make("ol", { className: "order" }, ...order) : null,
    could && found.leftOut.length === 1 ? make("p", {}, `To fit into this order, it would have had to observe ${could}.`) : null,
    found.minimal ? null : make("p", { className: "soft" }, "A smaller set of operations may be sufficient."));
}
