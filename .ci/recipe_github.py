"""Part of .ci/recipes: runs the commands of the book's GitHub workflow, and merges into `grades`.

Each job starts from a clean checkout. The actions are imitated, and a server on loopback that
demands the token has the students' repositories.
"""

import base64
import functools
import http.server
import os
import re
import shutil
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import yaml

PAGE = Path(sys.argv[1])
TEMP = Path(sys.argv[2])
ARTIFACTS = TEMP / "artifacts"
TOKEN = "example-token"


class PrivateRepositories(http.server.SimpleHTTPRequestHandler):
    def do_GET(self) -> None:
        login = base64.b64encode(f"x-access-token:{TOKEN}".encode()).decode()
        if self.headers["Authorization"] == f"Basic {login}":
            super().do_GET()
        else:
            self.send_response(401)
            self.send_header("WWW-Authenticate", "Basic")
            self.end_headers()

    def log_message(self, format: str, *args: Any) -> None:
        pass


def shell(script: str, env: dict[str, str] | None = None) -> None:
    subprocess.run(["bash", "-exc", script], env={**os.environ, **(env or {})}, check=True)


def check_out() -> None:
    (TEMP / "gitconfig").write_text("")
    shell("git reset --quiet --hard dispatched && git clean -qffdx --exclude /target")


def download(name: str) -> None:
    shutil.copytree(ARTIFACTS / name, ".", dirs_exist_ok=True)


def run_step(step: dict[str, Any]) -> None:
    action = step.get("uses", "").split("@")[0]
    options = step.get("with", {})
    if action == "actions/checkout":
        check_out()
    elif action == "actions/upload-artifact":
        # This fails for a folder, whose hidden files and permissions GitHub would drop.
        (ARTIFACTS / options["name"]).mkdir(parents=True)
        shutil.copy(options["path"], ARTIFACTS / options["name"])
    elif action == "actions/download-artifact" and options.get("merge-multiple"):
        for artifact in ARTIFACTS.glob(options["pattern"]):
            download(artifact.name)
    elif action == "actions/download-artifact":
        download(options["name"])
    elif step["run"].startswith("sudo "):
        print("Skipped, because it would change this machine:", step["run"], flush=True)
    else:
        shell(step["run"], step.get("env"))


def main() -> None:
    students = str(TEMP / "students")
    handler = functools.partial(PrivateRepositories, directory=students)
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url = f"http://127.0.0.1:{server.server_port}"

    # The course's repository has the class list, but no submissions.
    class_list = Path("class/class.csv")
    class_list.write_text(class_list.read_text().replace(students, url))
    os.environ.update(
        GITHUB_SERVER_URL=url,
        GITHUB_STEP_SUMMARY=str(TEMP / "summary"),
        GIT_CONFIG_GLOBAL=str(TEMP / "gitconfig"),
        ORIGIN=str(TEMP / "origin"),
    )
    shell("""git add --force class/class.csv; git commit -qm 'Add the class'; git tag dispatched
        git init -q --bare "$ORIGIN"; git remote add origin "$ORIGIN"; git push -qu origin main""")

    workflow, afterwards = PAGE.read_text().split("```yaml\n")[1].split("```\n", 1)
    workflow = workflow.replace("${{ secrets.CLASS_TOKEN }}", TOKEN)
    for name, job in yaml.safe_load(workflow)["jobs"].items():
        for shard in job["strategy"]["matrix"]["shard"] if "strategy" in job else [None]:
            expanded = yaml.safe_load(workflow.replace("${{ matrix.shard }}", str(shard)))
            for step in expanded["jobs"][name]["steps"]:
                run_step(step)
    shell('grep reference "$GITHUB_STEP_SUMMARY"; git cat-file -e origin/main:class/.fetches')

    # Continue as the instructor.
    check_out()
    download("grades")
    for command in re.findall(r"`((?:tar|cargo grade merge) [^`]*)`", afterwards):
        shell(command)
    shell("diff merged/grades.csv grades/grades.csv")


if __name__ == "__main__":
    main()
