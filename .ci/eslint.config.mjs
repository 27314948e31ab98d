// Lints the trace viewer's scripts. They are concatenated into one script, so each sees the names that the others declare.
import { readdirSync, readFileSync } from "node:fs";

const FOLDER = "tracecheck/src/view/page";
/** Written before there was a linter. Every other script in the folder is linted. */
const EXEMPT = ["draw", "elements", "events", "input", "main", "model", "panels", "rows", "shards"];
const BROWSER = ["document", "history", "location", "window", "URLSearchParams"];

const ERRORS = `array-callback-return consistent-return eqeqeq no-cond-assign no-const-assign no-constant-binary-expression
  no-constant-condition no-dupe-else-if no-dupe-keys no-empty no-eval no-fallthrough no-func-assign no-implied-eval no-new-func
  no-redeclare no-self-assign no-self-compare no-undef no-unreachable no-unsafe-negation no-unsafe-optional-chaining
  no-useless-escape no-var use-isnan valid-typeof`;

/** Returns the names that a script declares at its top level. */
function declaredIn(file) {
  const text = readFileSync(`${FOLDER}/${file}`, "utf8");
  const names = [...text.matchAll(/^function (\w+)/gm)].map((found) => found[1]);
  for (const [line] of text.matchAll(/^(?:const|let) .*/gm)) {
    for (const found of line.matchAll(/(?:^const|^let|,) (\w+) = /g)) names.push(found[1]);
  }
  return names;
}

const scripts = readdirSync(FOLDER).filter((file) => file.endsWith(".js"));

function configFor(file) {
  const shared = scripts.filter((other) => other !== file).flatMap(declaredIn);
  return {
    files: [`${FOLDER}/${file}`],
    languageOptions: {
      sourceType: "script",
      globals: Object.fromEntries([...BROWSER, ...shared].map((name) => [name, "writable"])),
    },
    rules: {
      ...Object.fromEntries(ERRORS.split(/\s+/).map((rule) => [rule, "error"])),
      "no-unused-vars": ["error", { vars: "local" }],
      // The text of a trace must never become markup.
      "no-restricted-properties": ["error", ...["innerHTML", "outerHTML", "insertAdjacentHTML"].map((property) => ({ property }))],
    },
  };
}

export default [{ ignores: EXEMPT.map((name) => `${FOLDER}/${name}.js`) }, ...scripts.map(configFor)];
