// Autoplay: chooses the next step at random, including faults if requested.
//
// Each step depends only on the seed, the step number and the state of the servers. The same seed therefore gives the same
// run, even if the user pauses in between.

/** A token that identifies the current autoplay run; null if none is active. */
let playing = null;

/** Returns a pseudorandom number between 0 and 1 for a step (the first output of mulberry32). */
function random(seed, step) {
  const state = (Math.imul(seed + 1, 0x9e3779b1) + Math.imul(step + 1, 0x6d2b79f5)) >>> 0;
  let mixed = Math.imul(state ^ (state >>> 15), 1 | state);
  mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
  return ((mixed ^ (mixed >>> 14)) >>> 0) / 4294967296;
}

/** The relative frequency of each kind of step. */
const WEIGHTS = {
  deliver: 12,
  deliverLate: 3,
  callTimeout: 3,
  sync: 12,
  propose: 0.7,
  drop: 1.5,
  cutServer: 0.12,
  cutLink: 0.03,
  heal: 0.6,
  crash: 0.12,
  restart: 1.5,
};

/** Returns the relative frequency with which a server's timer fires. */
function timerWeight(name, state, timer) {
  switch (timer) {
    case "election": return hasContact(name, state) ? 0.05 : 1;
    case "heartbeat": return now().messages.length ? 0.5 : 4;
    case "quorum": return 0.1;
    default: return 0.2;
  }
}

/** Returns whether the leader that a server follows can still reach it. */
function hasContact(name, { leader }) {
  if (leader === null || serverAt(now(), leader)?.role !== "leader") return false;
  return !now().cuts.includes(`${leader}->${name}`);
}

/** Returns the possible steps that are not faults, each as [step, weight]. */
function ordinarySteps() {
  const { servers, messages, unanswered } = now();
  const steps = unanswered.map(({ link }) => [`timeout ${link}`, WEIGHTS.callTimeout]);

  for (const { link, late, orphan } of messages) {
    // On a real network, a reply is lost if its receiver crashes, because the connection breaks.
    if (orphan) steps.push([`drop ${link}`, WEIGHTS.deliver]);
    else steps.push([`deliver ${link}`, late ? WEIGHTS.deliverLate : WEIGHTS.deliver]);
  }

  for (const { name, state } of servers) {
    if (!state) continue;
    for (const timer of state.timers) {
      steps.push([`timeout ${name} ${timer}`, timerWeight(name, state, timer)]);
    }
    if (state.unsynced) steps.push([`sync ${name}`, WEIGHTS.sync]);
    if (state.role === "leader" && hasLog()) {
      steps.push([`propose ${name} ${newCommand()}`, WEIGHTS.propose]);
    }
  }
  return steps;
}

function isFaultSelected(kind) {
  return byId(kind).checked && !byId(kind).disabled;
}

/** Returns the steps that lose a message. */
function lossSteps() {
  if (!isFaultSelected("losses")) return [];
  const deliverable = now().messages.filter(({ orphan }) => !orphan);
  return deliverable.map(({ link }) => [`drop ${link}`, WEIGHTS.drop]);
}

/** Returns the steps that cut links or, if some are cut, the step that restores them. */
function cutSteps() {
  const { servers, cuts } = now();
  if (cuts.length) return [["heal", WEIGHTS.heal]];
  if (!isFaultSelected("cuts")) return [];

  const steps = [];
  for (const { name } of servers) {
    steps.push([`cut ${name}`, WEIGHTS.cutServer]);
    for (const other of servers) {
      if (other.name !== name) steps.push([`cut ${name}->${other.name}`, WEIGHTS.cutLink]);
    }
  }
  return steps;
}

/** Returns the steps that crash or restart a server. */
function crashSteps() {
  const steps = [];
  for (const { name, state } of now().servers) {
    if (!state && isReal(name)) steps.push([`restart ${name}`, WEIGHTS.restart]);
    if (!state || !isFaultSelected("crashes")) continue;

    // Any prefix of the unsynced writes may survive.
    const weight = WEIGHTS.crash / (state.unsynced + 1);
    for (let kept = 0; kept <= state.unsynced; kept++) {
      steps.push([hasDisks() ? `crash ${name} keep=${kept}` : `crash ${name}`, weight]);
    }
  }
  return steps;
}

/** Chooses the next step by its weight. Returns undefined if none is possible. */
function chooseStep(seed) {
  const steps = [...ordinarySteps(), ...lossSteps(), ...cutSteps(), ...crashSteps()];
  const total = steps.reduce((sum, [, weight]) => sum + weight, 0);

  let remaining = random(seed, session.at) * total;
  for (const [step, weight] of steps) {
    remaining -= weight;
    if (remaining <= 0) return step;
  }
  // Rounding can leave a remainder.
  return steps.at(-1)?.[0];
}

/** Plays steps until a rule is broken or the user stops it. */
async function playOn(seed) {
  const started = playing;
  while (playing === started && canGoOn()) {
    const step = chooseStep(seed);
    if (!step || !await act(step)) break;
    await new Promise((done) => setTimeout(done, 1000 / byId("speed").value));
  }
  if (playing === started) stopPlaying();
}

function stopPlaying() {
  playing = null;
  byId("play").setAttribute("aria-pressed", false);
  byId("play").textContent = "▶ Play";
}

/** Enables crashes if the servers have disks to recover from. */
function showFaults() {
  byId("crashes").disabled = !canCrash();
  byId("crashes").parentElement.title = canCrash() ? "Servers crash and restart later" : "Requires servers with disks (lab 2C and later)";
}
