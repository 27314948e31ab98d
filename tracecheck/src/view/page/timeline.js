// The summary's time axis: a row for the leaders, for each server with faults, and for each client.
// It is a canvas because a run can have thousands of operations.

const timeline = byId("timeline");
const brush = timeline.getContext("2d");
/** In pixels: the height of the axis, and the margin on the right. */
const TIMELINE_HEAD = 24, TIMELINE_MARGIN = 10;
/** Browsers limit the size of a canvas. */
const MAX_TIMELINE_HEIGHT = 8000;

const runStart = time.reduce((earliest, t) => Math.min(earliest, t), countsSteps ? 0 : data.start);
const runEnd = time.reduce((latest, t) => Math.max(latest, t), runStart + 1);
const bars = answers.bars.map(([kind, row, from, to, label, term, subject]) => ({
  kind, row: answers.texts[row], from, label: answers.texts[label], term, subject,
  start: time[from], end: to === null ? runEnd : Math.max(time[from], time[to]),
}));
/** The names of the operations that have no valid order. */
const counterexample = new Set(data.clients.contradiction?.operations.map((op) => data.clients.operations[op].name));
const barRows = groupBars();
const barPitch = Math.min(barRows.length > 20 ? 13 : 24, MAX_TIMELINE_HEIGHT / barRows.length);
const namesWidth = 14 + 6.5 * barRows.reduce((longest, row) => Math.max(longest, row.name.length), 6);
/** The visible times, and the bar that the pointer or the keyboard has selected. */
const period = { start: runStart, end: runEnd, bar: null };

/** Returns the rows: leaders, servers, the clients of the counterexample, and the other clients. */
function groupBars() {
  const byName = new Map();
  for (const bar of bars) {
    const rank = { leader: 0, noLeader: 0, fault: 1 }[bar.kind] ?? 3;
    if (!byName.has(bar.row)) byName.set(bar.row, []);
    // Two servers can consider themselves the leader at once, and faults can overlap.
    const siblings = byName.get(bar.row);
    let row = siblings.find((one) => rank > 1 || one.bars.at(-1).end <= bar.start);
    if (!row) siblings.push(row = { name: bar.row, rank, bars: [] });
    row.bars.push(bar);
    if (counterexample.has(bar.subject)) row.rank = 2;
  }
  const names = new Intl.Collator("en", { numeric: true });
  return [...byName.values()].flat().sort((a, b) => a.rank - b.rank || names.compare(a.name, b.name));
}

function plotWidth() { return timeline.clientWidth - namesWidth - TIMELINE_MARGIN; }
function timeToX(t) { return namesWidth + (t - period.start) / (period.end - period.start) * plotWidth(); }
function isInPeriod(bar) { return bar.end >= period.start && bar.start <= period.end; }
function xToTime(x) { return period.start + (x - namesWidth) / plotWidth() * (period.end - period.start); }

/** Shows a period of this length, as far as it is within the run. */
function setPeriod(start, length) {
  const clamped = Math.min(runEnd - runStart, Math.max(length, data.lines || countsSteps ? 4 : 1e6));
  period.start = Math.min(Math.max(runStart, start), runEnd - clamped);
  period.end = period.start + clamped;
  refresh();
}

function zoomTimeline(factor, centre = period.bar?.start ?? (period.start + period.end) / 2) {
  setPeriod(centre - (centre - period.start) / factor, (period.end - period.start) / factor);
}

function zoomToCounterexample() {
  const marked = bars.filter((bar) => counterexample.has(bar.subject));
  if (!marked.length) return;
  const start = Math.min(...marked.map((bar) => bar.start));
  // An operation that never returns would stretch the period to the end of the run.
  const end = Math.max(...marked.map((bar) => bar.kind === "pending" ? bar.start : bar.end));
  setPeriod(start - (end - start) / 4, (end - start) * 1.5);
}

function drawTimeline() {
  const scale = window.devicePixelRatio || 1, tall = TIMELINE_HEAD + barRows.length * barPitch;
  timeline.style.height = `${tall}px`;
  timeline.width = timeline.clientWidth * scale;
  timeline.height = tall * scale;
  brush.scale(scale, scale);
  brush.textBaseline = "middle";
  if (plotWidth() <= 0) return;

  drawAxis(tall);
  barRows.forEach((row, index) => {
    const y = TIMELINE_HEAD + index * barPitch;
    const marked = row.bars.filter((bar) => counterexample.has(bar.subject) && isInPeriod(bar));
    brush.font = `${marked.length ? 700 : 400} 11px ${FONT}`;
    brush.fillStyle = marked.length ? colours.bad : colours.text;
    brush.fillText(row.name, 0, y + barPitch / 2);

    for (const bar of row.bars) if (isInPeriod(bar)) drawBar(bar, y + 1, barPitch - 2);
    if (marked.length === 1) nameMarkedBar(marked[0], y + barPitch / 2);
  });
}

function drawAxis(tall) {
  const rough = (period.end - period.start) / Math.max(2, plotWidth() / (countsSteps ? AXIS + 30 : 90));
  const power = 10 ** Math.floor(Math.log10(rough));
  const spacing = Math.max(1, power * [1, 2, 5, 10].find((factor) => power * factor >= rough));
  const decimals = Math.max(0, 9 - Math.floor(Math.log10(spacing)));

  brush.font = `11px ${FONT}`;
  brush.textAlign = "center";
  const first = Math.ceil(period.start / spacing) * spacing;
  for (let tick = 0; tick * spacing <= period.end - first; tick++) {
    const t = first + tick * spacing;
    if (countsSteps && t >= recorded.lines.length) break;
    const text = countsSteps ? stepName(t) : data.lines ? `line ${t}` : `${(t / 1e9).toFixed(decimals)} s`;
    const x = timeToX(t);
    brush.fillStyle = colours.line;
    brush.fillRect(Math.round(x), TIMELINE_HEAD - 6, 1, tall);
    brush.fillStyle = colours.soft;
    brush.fillText(text, Math.min(x, timeline.clientWidth - brush.measureText(text).width / 2), 9);
  }
  brush.textAlign = "left";
}

/** Returns a bar's colour, and whether it is filled with it or only outlined. */
function styleOf(bar) {
  if (counterexample.has(bar.subject)) return [colours.bad, true];
  if (bar.kind === "leader") return [termColour(bar.term), true];
  if (bar.kind === "fault") return [colours.band, false];
  if (bar.kind === "noLeader") return [colours.bad, false];
  if (counterexample.size) return [colours.faint, false];
  if (bar.kind === "succeeded") return [colours.accent, false];
  // Every hue belongs to some term, so the other operations are grey.
  return bar.kind === "failed" ? [colours.soft, true] : [colours.text, false];
}

function hasUnknownOutcome(bar) { return bar.kind === "unknown" || bar.kind === "pending"; }

/** Returns the ways to label a bar, longest first. Each is complete, because "s1 l…" says nothing. */
function labelsOf({ kind, label, subject, term }) {
  if (kind === "leader") return [label, `${subject} term ${term}`, `${subject} t${term}`, subject];
  if (kind === "noLeader") return [label, "no leader", "none"];
  if (kind === "fault") return [label, /^(cut off|receives nothing|cannot reach)/.test(label) ? "cut" : label.split(" ")[0]];
  // An operation's label has its name, its call and, after an arrow, its result.
  const call = label.split(" → ")[0], [name, verb = name] = call.split(" ");
  return [label, call, call.slice(name.length + 1) || name, verb];
}

function drawBar(bar, y, tall) {
  const left = Math.max(namesWidth, timeToX(bar.start));
  const width = Math.max(2, Math.min(namesWidth + plotWidth(), timeToX(bar.end)) - left);
  const [colour, isFilled] = styleOf(bar);
  brush.fillStyle = colours.paper;
  brush.fillRect(left, y, width, tall);
  brush.fillStyle = colour;
  brush.globalAlpha = isFilled ? 1 : 0.18;
  brush.fillRect(left, y, width, tall);
  brush.globalAlpha = 1;
  brush.strokeStyle = bar === period.bar ? colours.text : colour;
  brush.lineWidth = bar === period.bar ? 3 : 1;
  brush.setLineDash(hasUnknownOutcome(bar) ? [4, 3] : []);
  brush.strokeRect(left + 0.5, y + 0.5, width - 1, tall - 1);
  if (width < 12 || tall < 10) return;

  brush.font = `${tall < 16 ? 10 : 11.5}px ${FONT}`;
  brush.fillStyle = isFilled ? colours["on-term"] : colours.text;
  for (const text of labelsOf(bar)) {
    const margin = (width - brush.measureText(text).width) / 2;
    if (margin < 1) continue;
    brush.fillText(text, left + Math.min(margin, 4), y + tall / 2 + 0.5);
    return;
  }
}

/** Writes an operation of the counterexample next to its bar, if the bar is too short for it. */
function nameMarkedBar(bar, y) {
  brush.font = `700 11px ${FONT}`;
  const width = brush.measureText(bar.label).width + 6, left = timeToX(bar.start), right = timeToX(bar.end);
  const x = right + width < timeline.clientWidth ? right + 1 : left - width - 1;
  if (right - left > width || x < namesWidth) return;
  brush.fillStyle = colours.paper;
  brush.fillRect(x, y - barPitch / 2, width, barPitch);
  brush.fillStyle = colours.bad;
  brush.fillText(bar.label, x + 3, y + 0.5);
}

function selectBar(bar) {
  if (!bar || bar === period.bar) return;
  period.bar = bar;
  const start = recorded ? stamp(bar.from) : data.lines ? `line ${bar.start}` : `${seconds(bar.start)} s`;
  const name = bar.kind === "fault" ? `${bar.row}: ` : "";
  byId("caption").textContent = `${name}${bar.label}, from ${start} for ${formatInterval(bar.start, bar.end)}`;
  refresh();
}

/** Returns the bar of a row that is closest to a time. Of those that contain it, the last is on top. */
function closestBar(row, t) {
  const distance = (bar) => Math.max(0, bar.start - t, t - bar.end);
  return row?.bars.reduce((best, bar) => distance(bar) <= distance(best) ? bar : best);
}

function barAt({ offsetX, offsetY }) {
  const bar = closestBar(barRows[Math.floor((offsetY - TIMELINE_HEAD) / barPitch)], xToTime(offsetX));
  return bar && offsetX > timeToX(bar.start) - 6 && offsetX < timeToX(bar.end) + 6 ? bar : null;
}

function openBar(bar) {
  if (bar) follow(bar.from, bar.kind === "fault" ? "" : bar.subject ?? "");
}

/** Moves the selection within its row, or to another row. */
function moveBar(along, across) {
  const current = period.bar ?? barRows[0].bars[0];
  const index = barRows.findIndex((row) => row.bars.includes(current)), own = barRows[index].bars;
  if (!period.bar) selectBar(current);
  else selectBar(across ? closestBar(barRows[index + across], current.start) : own[own.indexOf(current) + along]);

  const length = period.end - period.start;
  if (!isInPeriod(period.bar)) setPeriod(period.bar.start - length / 4, length);
}

const TIMELINE_KEYS = {
  ArrowLeft: () => moveBar(-1, 0), ArrowRight: () => moveBar(1, 0), ArrowUp: () => moveBar(0, -1), ArrowDown: () => moveBar(0, 1),
  Enter: () => openBar(period.bar),
};

function startTimeline() {
  byId("axis").hidden = !bars.length;
  byId("marked").hidden = !counterexample.size;
  zoomToCounterexample();
  for (const button of byId("zoom").children) button.onclick = () => zoomTimeline(Number(button.value));

  timeline.onkeydown = (event) => {
    if (!Object.hasOwn(TIMELINE_KEYS, event.key) || event.altKey) return;
    event.preventDefault();
    event.stopPropagation();
    TIMELINE_KEYS[event.key]();
  };
  let distance = 0;
  timeline.onpointerdown = () => { distance = 0; };
  timeline.onclick = (event) => distance < 5 && openBar(barAt(event));
  timeline.onpointermove = (event) => {
    if (!event.buttons) {
      selectBar(barAt(event));
      return;
    }
    distance += Math.abs(event.movementX);
    setPeriod(xToTime(namesWidth - event.movementX), period.end - period.start);
  };
  timeline.addEventListener("wheel", (event) => {
    if (!event.ctrlKey) return;
    event.preventDefault();
    zoomTimeline(Math.exp(-event.deltaY / 300), xToTime(event.offsetX));
  }, { passive: false });
}
