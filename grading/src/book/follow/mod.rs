//! `cargo kit book --follow`: executes the README and the books as written, page by page, in one
//! fresh copy of the project whose path contains a space. A page stops at its first step that
//! fails. At the end, every starter and bundle is searched for private data.

mod page;
mod privacy;
mod terminal;

pub use privacy::PrivacyCheck;

use super::MANUAL_DIR;
use crate::bench::{self, Course};
use crate::cli::BookArguments;
use anyhow::{Context, bail, ensure};
use labs::files::{self, Files};
use labs::git::Git;
use labs::student_files::StudentFiles;
use page::Step;
use scenario::shell_word;
use starter::Handout;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;
use terminal::Terminal;

const README: &str = "README.md";
const INSTRUCTORS_DIR: &str = "labs/book/instructors/";
const STUDENTS_DIR: &str = "labs/book/src/";
/// The page that changes the kit, and therefore comes last.
const EXTENSION_GUIDE: &str = "labs/book/instructors/extend.md";
/// The template of the starter's README, which is followed as a student sees it.
const STARTER_README: &str = "labs/starter/src/added/README.md";
/// The only chapter that students read before they have written any code.
const FIRST_CHAPTER: &str = "labs/book/src/start.md";
/// The chapter that only a Python starter has.
const PYTHON_CHAPTER: &str = "labs/book/src/python.md";

pub(super) fn main(course: &Course, arguments: &BookArguments) -> anyhow::Result<()> {
    let pages = selected_pages(&course.files, arguments)?;
    let folder = bench::temporary_directory()?;
    let reader = Reader::new(course, folder.path().join("my course"), arguments.quick)?;

    // The kit and the starters that it generates are public.
    let starter = starter::generate(&reader.checkout, &Handout::default())?;
    let mut privacy = PrivacyCheck::default();
    privacy.allow(&course.files);
    privacy.allow(&starter);
    privacy.allow(&starter::generate(
        &reader.checkout,
        &Handout { through: Some("lab1"), ..Handout::default() },
    )?);

    // Follow the pages, and collect what each leaves behind for the privacy check.
    let mut failures = Vec::new();
    let mut has_starters = false;
    for path in &pages {
        let result =
            if path == STARTER_README { reader.follow_new_student() } else { reader.follow(path) };
        if let Err(error) = result {
            eprintln!("error: {error:#}");
            failures.push(error.to_string());
        }
        let starters = reader.starters()?;
        for entry in &starters {
            let name = format!("{} of {path}", entry.file_name().display());
            privacy.add_starter(name, &entry.path())?;
            // Remove it, because several pages create a starter in the same place.
            fs::remove_dir_all(entry.path())?;
        }
        if !starters.is_empty() {
            has_starters = true;
            privacy.add_checkout(&reader.checkout, &starter)?;
        }
    }

    if has_starters || pages[0] == README {
        match privacy.finish() {
            Ok(summary) => println!("{summary}"),
            Err(error) => failures.push(error.to_string()),
        }
    }
    if !failures.is_empty() {
        bail!(
            "these steps failed; their files are in {}:\n{}",
            folder.keep().display(),
            failures.join("\n")
        );
    }
    println!("All steps succeeded.");
    Ok(())
}

/// Returns the paths of the pages to follow, in order.
fn selected_pages(files: &Files, arguments: &BookArguments) -> anyhow::Result<Vec<String>> {
    // Students read the starter's README before their book.
    let mut pages = reading_order(files)?;
    let first_chapter = pages.iter().position(|path| path.starts_with(STUDENTS_DIR));
    pages.insert(first_chapter.unwrap_or(1), STARTER_README.to_owned());

    for prefix in &arguments.only {
        ensure!(
            pages.iter().any(|path| path.starts_with(prefix)),
            "no page's path starts with `{prefix}`; pass a path such as --only {INSTRUCTORS_DIR}"
        );
    }
    if !arguments.only.is_empty() {
        pages.retain(|path| arguments.only.iter().any(|prefix| path.starts_with(prefix)));
    }
    if arguments.quick {
        pages.retain(|path| path == README);
    }
    Ok(pages)
}

/// Checks without a build that every command block is run or marked, and that the pages' changes
/// apply.
///
/// # Errors
/// Returns an error for the first block that is wrong, with its line number.
pub fn check_steps(files: &Files) -> anyhow::Result<()> {
    let folder = bench::temporary_directory()?;
    files::write(files, folder.path())?;
    Git::at(folder.path()).run(&["init"])?;
    for path in reading_order(files)? {
        for (line, step) in page::steps(text(files, &path)?).context(path.clone())? {
            // Later diffs change the files that this command creates.
            if let Step::Run { command, .. } = step
                && let Some(name) = command.trim().strip_prefix("cargo labs new ")
            {
                let project = folder.path().join(scenario::PROJECTS_DIR).join(name);
                files::write(&labs::new::files(name), &project)?;
            }
            edit(folder.path(), &step).with_context(|| format!("{path}:{line}"))?;
        }
    }
    Ok(())
}

fn text<'a>(files: &'a Files, path: &str) -> anyhow::Result<&'a str> {
    Ok(std::str::from_utf8(files.get(path).with_context(|| format!("{path} does not exist"))?)?)
}

/// Returns the README and the pages that the books' tables of contents link to.
fn reading_order(files: &Files) -> anyhow::Result<Vec<String>> {
    let mut pages = vec![README.to_owned()];
    for folder in [INSTRUCTORS_DIR, STUDENTS_DIR, MANUAL_DIR] {
        let contents = text(files, &format!("{folder}SUMMARY.md"))?;
        for link in contents.split("](").skip(1) {
            if let Some((target, _)) = link.split_once(')') {
                pages.push(format!("{folder}{target}"));
            }
        }
    }
    // Move the extension guide to the end. The sort is stable.
    pages.sort_by_key(|path| path == EXTENSION_GUIDE);
    Ok(pages)
}

/// Carries out a step that changes files.
fn edit(root: &Path, step: &Step<'_>) -> anyhow::Result<()> {
    match step {
        Step::Write { path, text } => {
            files::write(&Files::from([(path.to_string(), text.clone().into())]), root)
        }
        Step::Append { path, text } => {
            Ok(fs::write(root.join(path), fs::read_to_string(root.join(path))? + "\n" + text)?)
        }
        Step::Apply(patch) => Git::at(root).run_with_input(&["apply", "-"], patch).map(drop),
        Step::Run { .. } => Ok(()),
    }
}

/// The folders of someone who follows the pages.
struct Reader<'a> {
    course: &'a Course,
    home: PathBuf,
    checkout: PathBuf,
    is_quick: bool,
}

impl Reader<'_> {
    /// Creates a repository with the kit's files, including changes that are not committed yet.
    fn new(course: &Course, home: PathBuf, is_quick: bool) -> anyhow::Result<Reader<'_>> {
        if is_quick {
            // The shared test program must name the course's own sources, and not the copy's.
            let mut cargo = course.workspace.build_command_for(["raft"]);
            raftlab_cargo::output(&mut cargo).context("cannot build the tests of lab 2")?;
        }

        let checkout = home.join("raftlab");
        files::write(&course.files, &checkout)?;
        for path in course.files.keys() {
            // Copy the modification times, so that a quick run can reuse the original's build.
            let original = fs::metadata(course.workspace.root.join(path))?;
            let copy = File::options().append(true).open(checkout.join(path))?;
            copy.set_modified(original.modified()?)?;
            copy.set_permissions(original.permissions())?;
        }
        for command in
            [&["init"][..], &["add", "--all"], &["commit", "--no-gpg-sign", "-m", "Add raftlab"]]
        {
            Git::at(&checkout).as_kit().run(command)?;
        }
        if is_quick {
            let mut share = Command::new(course.workspace.root.join(".ci/share-workshops"));
            raftlab_cargo::output(share.arg(&checkout))?;
        }
        fs::write(home.join("quick.toml"), "seeds = 1\n")?;
        Ok(Reader { course, home, checkout, is_quick })
    }

    /// Returns the starters that the pages have created next to the checkout.
    fn starters(&self) -> anyhow::Result<Vec<fs::DirEntry>> {
        let entries = fs::read_dir(&self.home)?.flatten();
        Ok(entries
            .filter(|entry| entry.file_name().to_string_lossy().starts_with("starter"))
            .collect())
    }

    fn open_terminal(&self) -> anyhow::Result<Terminal> {
        let quote = |path: &Path| shell_word(&path.to_string_lossy()).into_owned();
        let target = if self.is_quick {
            let directory = labs::targets::directory(&self.course.workspace.root);
            format!("export CARGO_TARGET_DIR={}", quote(&directory))
        } else {
            String::new()
        };

        // Nothing that a page installs or configures may end up in the user's home directory.
        // Git before 2.32 ignores `GIT_CONFIG_GLOBAL`, so its settings are in the environment.
        let profile = format!(
            "cd {}\nexport GIT_CONFIG_GLOBAL=$PWD/gitconfig CARGO_INSTALL_ROOT=$PWD \
             PATH=$PWD/bin:$PATH BROWSER=true\n\
             export GIT_CONFIG_PARAMETERS=\"'user.name=reader' 'user.email=reader@localhost'\"\n\
             {target}\ncd raftlab\n",
            quote(&self.home)
        );
        Terminal::open(&self.home, &profile)
    }

    /// Copies the solution to a starter.
    fn solve(&self, starter: &Path) -> anyhow::Result<()> {
        let list = StudentFiles::load(&self.checkout)?;
        let solution = files::read(&self.checkout, list.files().into_iter().map(str::to_owned))?;
        files::write(&solution, starter)
    }

    /// Follows a new starter's README. The student solves the labs before `submit`, and the grader
    /// must give the archive the points that `submit` has promised.
    fn follow_new_student(&self) -> anyhow::Result<()> {
        let student = self.home.join("student");
        let mut terminal = self.open_terminal()?;
        terminal.run("cargo labs starter --out ../student && cd ../student", None)?;

        let readme = fs::read_to_string(student.join(README))?;
        for (line, step) in page::steps(&readme).context(STARTER_README)? {
            let Step::Run { command, failure } = step else { continue };
            let location = format!("the starter's {README}:{line}");
            if command.starts_with("cargo labs submit") {
                terminal.run(command, Some("0 of 100")).context(location.clone())?;
                self.solve(&student)?;
            }
            eprintln!("{location}: {command}");
            terminal.run(command, failure).context(location)?;
        }

        for command in [
            "mkdir ../uploads && cp target/submission.zip ../uploads/ana.zip && cd ../raftlab",
            "cargo grade run ../uploads --part lab1 --out ../upload-grades",
            "cargo grade show ana --grades ../upload-grades > ../shown",
            "grep 'lab1 100 of 100' ../shown && ! grep note: ../shown",
            "cd ../student && git restore .",
        ] {
            terminal.run(command, None).context("the archive of `cargo labs submit`")?;
        }
        Ok(())
    }

    /// Prepares and enters the folder that a page's readers work in, and returns it. That is a
    /// starter for students, and the checkout for others.
    fn enter_folder(&self, page: &str, terminal: &mut Terminal) -> anyhow::Result<PathBuf> {
        if !page.starts_with(STUDENTS_DIR) {
            return Ok(self.checkout.clone());
        }
        if page == PYTHON_CHAPTER {
            terminal
                .run("cargo labs starter --style python --out ../python && cd ../python", None)?;
            return Ok(self.home.join("python"));
        }

        let command = "[ -d ../student ] || cargo labs starter --out ../student && cd ../student";
        terminal.run(command, None)?;
        let starter = self.home.join("student");
        if page != FIRST_CHAPTER {
            self.solve(&starter)?;
        }
        Ok(starter)
    }

    /// Carries out a page's steps.
    fn follow(&self, path: &str) -> anyhow::Result<()> {
        let mut terminal = self.open_terminal()?;
        let root = self.enter_folder(path, &mut terminal)?;

        for (line, step) in page::steps(text(&self.course.files, path)?).context(path.to_owned())? {
            let location = format!("{path}:{line}");
            let Step::Run { command, failure } = step else {
                edit(&root, &step).context(location)?;
                continue;
            };
            let quick_command =
                command.replace("grade run ", "grade run --part lab2a --rubric ../quick.toml ");
            let command = if self.is_quick { &quick_command } else { command };
            eprint!("{location}: {command}");
            let started = Instant::now();
            let result = terminal.run(command, failure);
            eprintln!(" ({} s)", started.elapsed().as_secs());
            result.context(location)?;
        }
        Ok(())
    }
}
