// Renders a server at the current moment: its state, log and disk, its indexes for other servers, and its output.

const ROLES = { follower: "follower", precandidate: "pre-candidate", candidate: "candidate", leader: "★ leader" };

function card({ name, state }) {
  const place = (element) => keyed(`server ${name}`, Object.assign(element, { tabIndex: -1 }));
  if (!state) {
    const isPlayed = !isReal(name);
    return place(make("section", { className: "server down", ariaLabel: name }, make("h2", {}, `${name} ${isPlayed ? "is controlled by the script" : "is down"}`),
      isPlayed ? null : make("p", {}, stepButton("Restart", `restart ${name}`)), printsOf(name)));
  }
  const fact = (text, get, what) => factOf(name, text, get, what);
  const has = (get) => (moment) => { const own = serverAt(moment, name); return own ? get(own) : null; };
  const term = fact(termMark(state.term), has((own) => own.term), `is in term ${state.term}`);
  const facts = [
    fact(state.vote ? `voted for ${state.vote}` : "no vote", has((own) => own.vote), state.vote ? `has voted for ${state.vote}` : "has not voted"),
    state.role === "leader" ? null : fact(state.leader ? `follows ${state.leader}` : "no leader", has((own) => own.leader), state.leader ? `follows ${state.leader}` : "has no leader"),
    hasLog() ? fact(`commit ${state.commit}`, has((own) => own.commit), `has commit index ${state.commit}`) : null,
  ];
  const { disk } = state;
  const timers = state.timers.map((timer) => stepButton(`◔ ${timer}`, `timeout ${name} ${timer}`, `Fire the timer: ${TIMERS[timer] ?? timer}`));
  const section = make("section", { className: `server ${state.role}`, ariaLabel: `${name}, ${ROLES[state.role]}, term ${state.term}` },
    make("h2", {}, name, fact(ROLES[state.role], has((own) => own.role), `is ${state.role}`), term),
    make("p", {}, ...facts),
    state.members ? make("p", { className: "soft" }, state.members, ...changes(name, state)) : null,
    hasLog() || state.log.length ? logOf(name, state) : null,
    disk ? make("p", { className: "soft" }, `disk: t${disk.term}, ${disk.vote ? `vote ${disk.vote}` : "no vote"}${hasLog() ? `, log to ${disk.last}` : ""}`,
      state.unsynced ? stepButton(`Sync ${plural(state.unsynced, "write")}`, `sync ${name}`, "Make all writes durable") : null) : null,
    knownOf(name, state),
    make("p", {}, ...timers, hasLog() ? stepButton("Propose", `propose ${name} ${newCommand()}`, "Propose a command on behalf of the service") : null,
      hasLog() && hasDisks() && state.commit > state.snapshot ? stepButton("Snapshot", `snapshot ${name} ${state.commit} upto${state.commit}`) : null,
      canCrash() ? stepButton("Crash", hasDisks() ? `crash ${name} keep=0` : `crash ${name}`, "Unsynced writes are lost") : null,
      isCutOff(name) ? stepButton("Heal", `heal ${name}`, "Reconnect the server") : stepButton("Cut off", `cut ${name}`, "Drop all messages to and from this server")),
    printsOf(name));
  section.classList.toggle("marked", (session.ended?.witnesses ?? []).some((witness) => witness.server === name && witness.step === session.at));
  return place(section);
}

/** Returns whether a server runs the student's code. The script controls the others. */
function isReal(name) { return session.head.split("\n").some((line) => line.startsWith("real ") && line.split(/\s+/).includes(name)); }

/** Renders a value that explains its last change when clicked. */
function factOf(name, text, get, what) {
  return make("button", { className: `fact${isNew(get) ? " new" : ""}`, title: "Explain this value", onclick: () => why(name, get, what) }, text);
}

function isCutOff(name) { return now().servers.every((other) => other.name === name || now().cuts.includes(`${other.name}->${name}`)); }

/** Renders the nextIndex and matchIndex that a leader stores for every other server. */
function knownOf(name, { known }) {
  const indexes = Object.keys(known).sort().reverse(), others = [...new Set(indexes.flatMap((index) => Object.keys(known[index])))].sort();
  if (!others.length) return null;
  const cell = (index, other) => make("td", {}, factOf(name, String(known[index][other] ?? "–"),
    (moment) => serverAt(moment, name)?.known[index]?.[other] ?? null, `has ${index} ${known[index][other]} for ${other}`));
  return make("table", { className: "known" }, make("tr", {}, make("td"), ...others.map((other) => make("th", {}, other))),
    ...indexes.map((index) => make("tr", {}, make("th", {}, index), ...others.map((other) => cell(index, other)))));
}

/** Renders the last lines that a server printed. */
function printsOf(name) {
  const lines = [];
  for (let step = session.at; step >= 0 && lines.length < 30; step--) {
    const { printed } = session.moments[step].servers.find((server) => server.name === name);
    lines.unshift(...printed.map((line) => make("button", { className: step === session.at ? "new" : "", title: `Printed in step ${step}`, onclick: () => toStep(step) }, line)));
  }
  return lines.length ? make("div", { className: "prints", role: "group", ariaLabel: `Output from ${name}` }, ...lines) : null;
}

/** Renders buttons that ask a leader to add or remove a voter. */
function changes(name, state) {
  const voters = state.members.match(/^voters ([s\d ]+)/)?.[1].trim().split(" ") ?? [];
  if (state.role !== "leader") return [];
  return now().servers.map((server) => server.name).map((other) => {
    const stays = voters.includes(other), next = stays ? voters.filter((one) => one !== other) : [...voters, other].sort();
    return next.length ? stepButton(`${stays ? "−" : "+"} ${other}`, `change ${name} voters=${next}`, stays ? `Remove ${other}` : `Add ${other}`) : null;
  });
}

function logOf(name, state) {
  const from = state.snapshot + 1;
  const entries = state.log.map(([term, says], place) => {
    const index = from + place, unwritten = state.disk && index > state.disk.last;
    const get = (moment) => { const own = serverAt(moment, name); return own?.log[index - own.snapshot - 1] ?? null; };
    const entry = make("button", {
      className: `entry${index <= state.commit ? " applied" : ""}${unwritten ? " unwritten" : ""}${isNew(get) ? " new" : ""}`,
      title: `Entry ${index} of term ${term}: ${says}${index <= state.commit ? "; committed" : ""}${unwritten ? "; not on disk yet" : ""}`,
      onclick: () => why(name, get, `has entry ${index} of term ${term}`),
    }, String(term));
    entry.style.borderColor = `var(--term${term % 8})`;
    return entry;
  });
  const kept = state.snapshot ? make("span", { className: "entry kept", title: `The snapshot covers entries up to ${state.snapshot}` }, `≤${state.snapshot}`) : null;
  return make("div", { className: "log", role: "group", ariaLabel: `Log of ${name}, showing the term of each entry` }, kept, ...entries,
    entries.length || kept ? null : make("span", { className: "soft" }, "empty log"));
}
