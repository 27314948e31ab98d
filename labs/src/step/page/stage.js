// Renders the current moment: a column for each server, with its incoming messages below it.
//
// Opened elements push the others aside, so that nothing ever covers a button.

/** The maximum number of messages that a column shows. */
const MAX_SHOWN_MESSAGES = 40;
/** The ID of the open message. */
let openMessage = null;
/** The message that the last click was on; null if it was on anything else. */
let clickedMessage = null;

// A double click delivers a message. Its first click can move the message, so the second one is
// intercepted wherever it lands, for example on "Drop".
document.addEventListener("click", (event) => {
  const message = clickedMessage;
  clickedMessage = null;
  if (event.detail !== 2 || !message) return;

  event.stopPropagation();
  if (canGoOn() && !message.orphan) {
    openMessage = null;
    act(`deliver ${message.link}`);
  }
}, { capture: true });

function show() {
  const { servers } = now();
  const stage = byId("stage");

  // All elements are replaced, so remember the focus and the scroll positions by their keys.
  const focused = focusedKeys();
  const scrolled = new Map();
  for (const column of stage.children) scrolled.set(column.dataset.key, column.scrollTop);

  const columns = servers.length > 5 ? 4 : servers.length;
  stage.style.gridTemplateColumns = `repeat(${columns}, minmax(0, 1fr))`;
  fill(stage, ...servers.map(serverColumn));

  // Restore the scroll positions, but show the end of long logs and the last printed lines.
  for (const column of stage.children) column.scrollTop = scrolled.get(column.dataset.key) ?? 0;
  for (const long of stage.querySelectorAll(".log, .prints")) long.scrollTop = long.scrollHeight;

  // If the focused element has disappeared, focus moves to the closest remaining ancestor.
  const elements = focused.map((key) => stage.querySelector(`[data-key="${CSS.escape(key)}"]`));
  elements.find(Boolean)?.focus();

  showEnd();
  showHistory();
}

/** Returns the keys of the focused element and its ancestors, innermost first. */
function focusedKeys() {
  const keys = [];
  for (let element = document.activeElement; element; element = element.parentElement) {
    if (element.dataset.key) keys.push(element.dataset.key);
  }
  return keys;
}

/** Sets the key that identifies an element across steps. */
function keyed(key, element) {
  element.dataset.key = key;
  return element;
}

function serverColumn(server) {
  const column = make("div", { className: "column" }, card(server), inbox(server.name));
  return keyed(`column ${server.name}`, column);
}

/** Renders a server's incoming messages, and its RPCs that will never get a reply. */
function inbox(name) {
  const incoming = now().messages.filter(({ to }) => to === name);
  const unanswered = now().unanswered.filter(({ from }) => from === name);
  const hidden = incoming.length - MAX_SHOWN_MESSAGES;

  const ariaLabel = `Messages in flight to ${name}`;
  const element = make("div", { className: "post", tabIndex: -1, role: "group", ariaLabel },
    data.live ? linkButtons(name) : null,
    ...incoming.slice(0, MAX_SHOWN_MESSAGES).map(messageButton),
    hidden > 0 ? make("span", { className: "soft" }, `and ${hidden} more`) : null,
    ...unanswered.map(unansweredCall));
  return keyed(`to ${name}`, element);
}

/** Renders a button to cut or restore each of a server's incoming links. */
function linkButtons(to) {
  const buttons = [];
  for (const { name: from } of now().servers) {
    if (from === to) continue;
    const link = `${from}->${to}`;
    const isCut = now().cuts.includes(link);
    const button = isCut
      ? stepButton(from, `heal ${link}`, `Resume delivering messages from ${from} to ${to}`)
      : stepButton(from, `cut ${link}`, `Drop all messages from ${from} to ${to}`);
    button.classList.toggle("cut", isCut);
    button.setAttribute("aria-pressed", isCut);
    buttons.push(keyed(`way ${link}`, button));
  }
  return make("p", { className: "ways" }, "✂ from ", ...buttons);
}

/** Renders a message in one line, followed by its details if it is open. */
function messageButton(message) {
  const isOpen = message.id === openMessage;
  const fields = Object.fromEntries(message.says);
  const label = `${message.from}: ${message.title.replace(/^(Answer|Reply) to /, "")} `;
  const button = make("button", {
    className: "envelope",
    ariaExpanded: isOpen,
    title: "Click to open, double-click to deliver",
    onclick: () => {
      clickedMessage = message;
      openMessage = isOpen ? null : message.id;
      show();
    },
  }, label, termMark(fields.term));

  const answer = fields.granted ?? fields.accepted;
  if (answer) button.append(answer === "yes" ? " ✓" : " ✗");
  if (message.answers) button.classList.add("answers");
  if (message.late || message.orphan) button.classList.add("late");

  keyed(message.link, button);
  return isOpen ? make("div", { className: "open" }, button, messageDetails(message)) : button;
}

function messageDetails(message) {
  const { title, from, to, orphan, says } = message;
  const fields = says.flatMap(([name, value]) => [make("dt", {}, name), make("dd", {}, value)]);
  const orphanNote = `${to} has since crashed and is no longer waiting for this reply.`;
  return make("div", { className: "letter" },
    make("strong", {}, `${title}, ${from} → ${to}`),
    make("dl", {}, ...fields),
    orphan ? make("p", {}, orphanNote) : null,
    make("p", {}, ...messageActions(message), way("Why?", () => whySent(message))));
}

/** Renders a button for each step that is possible with a message. */
function messageActions({ link, orphan, late, answers }) {
  const drop = stepButton("Drop", `drop ${link}`);
  if (orphan) return [drop];

  const buttons = [stepButton("Deliver", `deliver ${link}`), drop];
  if (!answers && data.live) {
    const title = "Deliver a copy; the original stays in flight";
    buttons.push(stepButton("Duplicate", `repeat ${link}`, title));
  }
  if (!late && /entries|install/.test(link)) {
    const title =
      "Tell the sender that no reply arrived in time. The message may still arrive later";
    buttons.push(stepButton("Time out", `fail ${link}`, title));
  }
  return buttons;
}

/** Renders an RPC that can no longer be answered. */
function unansweredCall({ to, link, title }) {
  const hint = "Let the timeout expire, so that the sender is notified";
  return make("p", { className: "waiting" },
    `⌛ ${to} will not answer ${title}`,
    stepButton("Time out", `timeout ${link}`, hint));
}

/** Renders a button that plays a step. */
function stepButton(name, step, title = "") {
  const onclick = () => {
    openMessage = null;
    act(step);
  };
  const button = make("button", { className: "do", title, disabled: !canGoOn(), onclick }, name);
  // Proposals have different commands, but share one button.
  return keyed(step.replace(/^(propose \S+).*/, "$1"), button);
}

/** Returns whether steps can follow the current moment. No step can follow a rule violation. */
function canGoOn() {
  const isLastMoment = session.at === session.moments.length - 1;
  return data.live && !(session.ended && isLastMoment);
}

/** Returns whether the current step changed the value. */
function isNew(get) {
  if (session.at === 0) return false;
  const previous = session.moments[session.at - 1];
  return JSON.stringify(get(now())) !== JSON.stringify(get(previous));
}

function termMark(term) {
  const mark = make("span", { className: "term" }, `t${term}`);
  mark.style.background = `var(--term${Number(term) % 8})`;
  return mark;
}
