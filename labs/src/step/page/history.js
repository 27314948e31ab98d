// Renders the history: the verdict, the list of steps, the timeline, and explanations of values.

/** The maximum number of steps in the list. */
const LISTED = 240;

function way(text, onclick) { return make("button", { className: "way", onclick }, text); }
function tell(text) { byId("says").textContent = text; fill(byId("because"), make("p", {}, text)); findStep(); }

/** Scrolls to the current step, because the list may have shrunk. */
function findStep() { byId("steps").querySelector("[aria-current=true]")?.scrollIntoView({ block: "nearest" }); }

function toStep(number) {
  session.at = Math.min(Math.max(0, number), session.moments.length - 1);
  show();
}

function showEnd() {
  const { ended } = session, atEnd = session.at === session.moments.length - 1;
  byId("verdict").className = ended ? "fail" : "pass";
  byId("verdict").textContent = ended ? `✗ ${ended.rule ?? "stopped"}` : "✓ every rule holds";
  byId("sentence").textContent = ended ? ended.sentence : data.live
    ? "These servers run your code. Choose what happens next: fire a timer, open a message or crash a server." : data.title;
  const shown = (ended?.witnesses ?? []).flatMap(({ step, server, note }) => [" · ", way(`${server}: ${note} (step ${step})`, () => toStep(step))]);
  fill(byId("should"), ended?.should ?? "", ...shown, ended && atEnd && data.live ? " · Go back to try something else." : null);
}

function showHistory() {
  const last = session.moments.length - 1, marked = new Set((session.ended?.witnesses ?? []).map(({ step }) => step));
  if (session.ended) marked.add(last);
  Object.assign(byId("time"), { max: last, value: session.at });
  for (const [id, is] of [["first", session.at === 0], ["back", session.at === 0], ["on", session.at === last], ["last", session.at === last]]) byId(id).disabled = is;
  byId("undo").disabled = !branches.length;
  const from = Math.max(0, session.at - LISTED / 2), to = Math.min(last, from + LISTED), items = [];
  for (let number = from; number <= to; number++) {
    const text = number ? `${number}. ${phrase(number)}` : "Start";
    const isLoss = number > 0 && /^(drop|fail) /.test(session.steps[number - 1]);
    const classes = [number > session.at ? "later" : "", isLoss ? "loss" : "", marked.has(number) ? "marked" : ""].join(" ").trim();
    items.push(make("li", {}, make("button", { className: classes, ariaCurrent: number === session.at, title: number ? session.steps[number - 1] : "", onclick: () => toStep(number) }, text)));
  }
  fill(byId("steps"), ...items);
  showFaults();
  findStep();
}

/** Explains when a value last changed, and which events led to the change. */
function why(server, get, what) {
  const number = since(get, session.at);
  if (!number) return because([`${server} ${what}. This has not changed since the start.`], []);
  because([`${server} ${what} because of step ${number}: `, way(phrase(number), () => toStep(number)), "."], causes(number));
}

function whySent(message) {
  const number = sentIn(message, session.at);
  if (!number) return because([`${message.from} sent this at the start.`], []);
  because([`${message.from} sent this in step ${number}: `, way(phrase(number), () => toStep(number)), "."], causes(number));
}

/** Returns the chain of causes of a step: the message that it delivered, the step that sent the message, and so on. */
function causes(number) {
  const chain = [];
  while (number && chain.length < 12) {
    const message = messageOf(number), [verb, server] = session.steps[number - 1].split(/\s+/);
    if (message) {
      number = sentIn(message, number - 1);
      chain.push([`${message.from} sent ${message.title}`, number]);
    } else if (verb === "sync") {
      number = since((moment) => serverAt(moment, server)?.unsynced > 0, number - 1);
      chain.push([`${server} wrote to its disk`, number]);
    } else break;
  }
  return chain;
}

function because(sentence, chain) {
  const link = ([said, number]) => make("li", {}, `${said} `,
    number ? way(`in step ${number}: ${phrase(number)}`, () => toStep(number)) : "at the start");
  fill(byId("because"), make("p", {}, ...sentence), chain.length ? make("ol", {}, ...chain.map(link)) : null);
  byId("says").textContent = byId("because").textContent;
  findStep();
}

/** Describes the first difference between two moments; null if there is none. */
function difference(before, after) {
  for (const { name, state } of after.servers) {
    const old = serverAt(before, name);
    if (JSON.stringify(old) === JSON.stringify(state)) continue;
    const facts = ["role", "term", "vote", "leader", "commit", "log", "disk", "timers"];
    const fact = old && state ? facts.find((one) => JSON.stringify(old[one]) !== JSON.stringify(state[one])) : null;
    const told = (own) => own === null ? "down" : fact ? `${fact} ${JSON.stringify(own[fact])}` : "different";
    return `${name} was ${told(old)} and is now ${told(state)}`;
  }
  const sent = (moment) => moment.messages.map(({ link, says }) => `${link} ${says}`).join();
  return sent(before) === sent(after) ? null : "different messages are in flight";
}
