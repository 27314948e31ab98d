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

/** Returns the possible next steps with their relative frequencies. */
function possible() {
  const { messages, unanswered } = now(), all = unanswered.map(({ link }) => [`timeout ${link}`, 3]);
  for (const { link, late, orphan } of messages) {
    // On a real network, a reply is lost if its receiver crashes, because the connection breaks.
    all.push(orphan ? [`drop ${link}`, 12] : [`deliver ${link}`, late ? 3 : 12]);
  }
  for (const { name, state } of now().servers) {
    if (!state) continue;
    for (const timer of state.timers) {
      const often = { election: hasContact(name, state) ? 0.05 : 1, heartbeat: messages.length ? 0.5 : 4, quorum: 0.1 }[timer] ?? 0.2;
      all.push([`timeout ${name} ${timer}`, often]);
    }
    if (state.unsynced) all.push([`sync ${name}`, 12]);
    if (state.role === "leader" && hasLog()) all.push([`propose ${name} ${newCommand()}`, 0.7]);
  }
  return all.concat(faults());
}

/** Returns whether the leader that a server follows can still reach it. */
function hasContact(name, { leader }) {
  return leader !== null && serverAt(now(), leader)?.role === "leader" && !now().cuts.includes(`${leader}->${name}`);
}

/** Returns the possible faults of the selected kinds, and the steps that repair them. */
function faults() {
  const { servers, messages, cuts } = now(), all = [], wants = (fault) => byId(fault).checked && !byId(fault).disabled;
  if (wants("losses")) for (const { link, orphan } of messages) if (!orphan) all.push([`drop ${link}`, 1.5]);
  if (cuts.length) all.push(["heal", 0.6]);
  else if (wants("cuts")) {
    for (const { name } of servers) {
      all.push([`cut ${name}`, 0.12]);
      for (const other of servers) if (other.name !== name) all.push([`cut ${name}->${other.name}`, 0.03]);
    }
  }
  for (const { name, state } of servers) {
    if (!state) {
      if (isReal(name)) all.push([`restart ${name}`, 1.5]);
    } else if (wants("crashes")) {
      // Any prefix of the unsynced writes may survive.
      for (let kept = 0; kept <= state.unsynced; kept++) all.push([hasDisks() ? `crash ${name} keep=${kept}` : `crash ${name}`, 0.12 / (state.unsynced + 1)]);
    }
  }
  return all;
}

/** Plays steps until a rule is broken or the user stops it. */
async function playOn(seed) {
  const started = playing;
  while (playing === started && canGoOn()) {
    const all = possible(), sum = all.reduce((total, [, often]) => total + often, 0);
    if (!all.length) break;
    let left = random(seed, session.at) * sum;
    const [step] = all.find(([, often]) => (left -= often) <= 0) ?? all[all.length - 1];
    if (!await act(step)) break;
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
