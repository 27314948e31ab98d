//! Checks what the README and the list of commands repeat from elsewhere.

use crate::files;
use clap::CommandFactory;
use grading::book::tables;
use labs::files::Files;

fn text<'a>(files: &'a Files, path: &str) -> &'a str {
    std::str::from_utf8(&files[path]).expect("the file is UTF-8")
}

#[test]
fn the_readme_quotes_real_output() {
    let files = files();
    let readme = text(&files, "README.md");
    let tests = tables::tests(&files).iter().filter(|test| test.name.starts_with("lab2a_")).count();
    let last_line = labs::table::verdict(tests, 0);
    assert!(
        readme.contains(&format!("`{last_line}`")),
        "`cargo labs run lab2a` ends with: {last_line}"
    );

    // The tests of `cargo labs demo` compare this file with the command's output.
    let demo = text(&files, "labs/tests/demo/lost-vote.txt");
    let report = readme.split("```text\n").nth(1).and_then(|rest| rest.split("```").next());
    for excerpt in report.expect("the README has a report").split("  …\n") {
        assert!(demo.contains(excerpt), "`cargo labs demo lost-vote` does not print:\n{excerpt}");
    }
}

/// Returns the hours of each row in a page's table of labs, with the lab's number.
fn hours(page: &str) -> Vec<(char, u32)> {
    let table = page.split("| lab | ").nth(1).expect("the page has a table of labs");
    let rows = table.lines().skip(2).take_while(|line| line.starts_with('|'));
    let parse_row = |line: &str| {
        let hours = line.split('|').nth(3)?.trim().parse().ok()?;
        Some((line.chars().find(char::is_ascii_digit)?, hours))
    };
    rows.map(|line| parse_row(line).unwrap_or_else(|| panic!("no hours in {line}"))).collect()
}

#[test]
fn the_readme_and_the_book_agree_on_the_hours() {
    let files = files();
    let parts = hours(text(&files, "labs/book/src/start.md"));
    let labs = parts.chunk_by(|previous, next| previous.0 == next.0);
    let labs: Vec<(char, u32)> =
        labs.map(|lab| (lab[0].0, lab.iter().map(|part| part.1).sum())).collect();
    assert_eq!(hours(text(&files, "README.md")), labs);
}

#[test]
fn every_command_of_the_course_is_listed() {
    let files = files();
    let page = text(&files, "labs/COMMANDS.md");
    let programs = [
        ("labs", labs::cli::Cli::command()),
        ("grade", grader::cli::Cli::command()),
        ("kit", grading::cli::Cli::command()),
    ];
    let commands = programs.iter().flat_map(|(alias, program)| {
        let visible = program.get_subcommands().filter(|command| !command.is_hide_set());
        visible.map(move |command| format!("`cargo {alias} {}", command.get_name()))
    });
    let is_listed =
        |command: &String| [' ', '`'].iter().any(|end| page.contains(&format!("{command}{end}")));
    let missing: Vec<String> = commands.filter(|command| !is_listed(command)).collect();
    assert!(missing.is_empty(), "labs/COMMANDS.md does not list {missing:?}");
}
