// Renders the current moment: a column for each server, with its incoming messages below it.
//
// Opened elements push the others aside, so that nothing ever covers a button.

/** The maximum number of messages that a column shows. */
const SHOWN = 40;
/** The ID of the open message. */
let openMessage = null;

function show() {
  const { servers } = now(), stage = byId("stage"), columns = servers.length > 5 ? 4 : servers.length;
  // The focused element may disappear. Focus then moves to the closest remaining ancestor.
  const focused = [], scrolled = new Map([...stage.children].map((column) => [column.dataset.key, column.scrollTop]));
  for (let element = document.activeElement; element; element = element.parentElement) if (element.dataset.key) focused.push(element.dataset.key);
  stage.style.gridTemplateColumns = `repeat(${columns}, minmax(0, 1fr))`;
  fill(stage, ...servers.map((server) => keyed(`column ${server.name}`, make("div", { className: "column" }, card(server), post(server.name)))));
  for (const column of stage.children) column.scrollTop = scrolled.get(column.dataset.key) ?? 0;
  // Show the end of long logs and the last printed lines.
  for (const long of stage.querySelectorAll(".log, .prints")) long.scrollTop = long.scrollHeight;
  focused.map((key) => stage.querySelector(`[data-key="${CSS.escape(key)}"]`)).find(Boolean)?.focus();
  showEnd();
  showHistory();
}

/** Sets the key that identifies an element across steps. */
function keyed(key, element) {
  element.dataset.key = key;
  return element;
}

/** Renders a server's incoming messages, and its RPCs that will never get a reply. */
function post(name) {
  const { messages, unanswered } = now(), here = messages.filter(({ to }) => to === name);
  return keyed(`to ${name}`, make("div", { className: "post", tabIndex: -1, role: "group", ariaLabel: `Messages in flight to ${name}` },
    data.live ? cutters(name) : null, ...here.slice(0, SHOWN).map(envelope),
    here.length > SHOWN ? make("span", { className: "soft" }, `and ${here.length - SHOWN} more`) : null,
    ...unanswered.filter(({ from }) => from === name).map(waiting)));
}

/** Renders a button to cut or restore each of a server's incoming links. */
function cutters(name) {
  const ways = now().servers.filter((other) => other.name !== name).map((other) => {
    const link = `${other.name}->${name}`, isCut = now().cuts.includes(link);
    const button = doing(other.name, `${isCut ? "heal" : "cut"} ${link}`,
      isCut ? `Resume delivering messages from ${other.name} to ${name}` : `Drop all messages from ${other.name} to ${name}`);
    button.classList.toggle("cut", isCut);
    button.setAttribute("aria-pressed", isCut);
    return keyed(`way ${link}`, button);
  });
  return make("p", { className: "ways" }, "✂ from ", ...ways);
}

function envelope(message) {
  const isOpen = message.id === openMessage, says = Object.fromEntries(message.says), yes = says.granted ?? says.accepted;
  const button = make("button", {
    className: `envelope${message.answers ? " answers" : ""}${message.late || message.orphan ? " late" : ""}`, ariaExpanded: isOpen,
    title: "Click to open, double-click to deliver",
    onclick: ({ detail }) => {
      openMessage = isOpen ? null : message.id;
      if (detail === 2 && canGoOn() && !message.orphan) act(`deliver ${message.link}`);
      else show();
    },
  }, `${message.from}: ${message.title.replace(/^(Answer|Reply) to /, "")} `, termMark(says.term), yes ? (yes === "yes" ? " ✓" : " ✗") : null);
  keyed(message.link, button);
  return isOpen ? make("div", { className: "open" }, button, letter(message)) : button;
}

function letter(message) {
  const says = message.says.flatMap(([name, value]) => [make("dt", {}, name), make("dd", {}, value)]);
  const { link, orphan, late, answers } = message, isAboutLogs = /entries|install/.test(link);
  const ways = [
    orphan ? null : ["Deliver", "deliver", ""],
    ["Drop", "drop", ""],
    orphan || answers || !data.live ? null : ["Duplicate", "repeat", "Deliver a copy; the original stays in flight"],
    orphan || late || !isAboutLogs ? null : ["Time out", "fail", "Tell the sender that no reply arrived in time. The message may still arrive later"],
  ];
  return make("div", { className: "letter" }, make("strong", {}, `${message.title}, ${message.from} → ${message.to}`), make("dl", {}, ...says),
    orphan ? make("p", {}, `${message.to} has since crashed and is no longer waiting for this reply.`) : null,
    make("p", {}, ...ways.filter(Boolean).map(([name, verb, title]) => doing(name, `${verb} ${link}`, title)), way("Why?", () => whySent(message))));
}

/** Renders an RPC that can no longer be answered. Its sender is notified when the timeout expires. */
function waiting({ to, link, title }) {
  return make("p", { className: "waiting" }, `⌛ ${to} will not answer ${title}`,
    doing("Time out", `timeout ${link}`, "Let the timeout expire, so that the sender is notified"));
}

/** Renders a button that plays a step. */
function doing(name, step, title = "") {
  const button = make("button", { className: "do", title, disabled: !canGoOn(), onclick: () => { openMessage = null; act(step); } }, name);
  // Proposals have different commands, but share one button.
  return keyed(step.replace(/^(propose \S+).*/, "$1"), button);
}

/** Returns whether steps can follow the current moment. No step can follow a rule violation. */
function canGoOn() { return data.live && !(session.ended && session.at === session.moments.length - 1); }

/** Returns whether the current step changed the value. */
function isNew(get) { return session.at > 0 && JSON.stringify(get(now())) !== JSON.stringify(get(session.moments[session.at - 1])); }

function termMark(term) {
  const mark = make("span", { className: "term" }, `t${term}`);
  mark.style.background = `var(--term${Number(term) % 8})`;
  return mark;
}
