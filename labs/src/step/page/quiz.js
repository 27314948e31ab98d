// Asks questions about a moment of a run. The next step shows the answer.

/** How many questions have been asked, and how many were answered correctly. */
const score = { asked: 0, right: 0 };

/** Jumps to the moment that the next question is about, and asks it. */
async function askNext() {
  const question = data.questions[score.asked];
  if (!question) {
    return fill(byId("quiz"), make("p", {}, `Correct: ${score.right} of ${score.asked}. Only you can see this.`));
  }
  const { head, t_ns, text, choices } = question;
  if (!await playSteps(question.steps, 0, head)) return;
  const answer = session.moments.findIndex((moment) => moment.t_ns >= t_ns);
  question.steps = question.steps.slice(0, answer);
  if (!await playSteps(question.steps.slice(0, -1), answer)) return;
  show();
  score.asked++;
  fill(byId("quiz"), make("p", { className: "soft" }, `Question ${score.asked} of ${data.questions.length}`), make("p", {}, text),
    ...choices.map((choice, number) => make("button", { onclick: () => answered(question, number) }, choice.text)));
  byId("quiz").querySelector("button").focus();
}

/** Plays the next step, and explains the answer. */
async function answered({ head, steps, choices, right, lines, source }, chosen) {
  if (!await playSteps(steps, 0, head)) return;
  show();
  if (chosen === right) score.right++;
  const buttons = [...byId("quiz").querySelectorAll("button")];
  buttons.forEach((button, number) => {
    button.disabled = true;
    button.className = number === right ? "right" : number === chosen ? "wrong" : "";
  });
  const why = chosen === right ? "Correct." : `Incorrect. Your choice ${choices[chosen].why}`;
  byId("quiz").append(make("p", {}, why), make("p", { className: "soft" }, `Relevant lines: ${lines.join(", ")}. Further reading: ${source}.`),
    make("button", { onclick: askNext }, score.asked < data.questions.length ? "Next question" : "Finish"));
  byId("quiz").lastChild.focus();
}
