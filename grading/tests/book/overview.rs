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
        "README.md is out of date: `cargo labs run lab2a` ends with `{last_line}`"
    );

    // The tests of `cargo labs demo` compare this file with the command's output.
    let demo = text(&files, "labs/tests/demo/lost-vote.txt");
    let report = readme.split("```text\n").nth(1).and_then(|rest| rest.split("```").next());
    for excerpt in report.expect("the README has a report").split("  …\n") {
        assert!(demo.contains(excerpt), "`cargo labs demo lost-vote` does not print:\n{excerpt}");
    }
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
