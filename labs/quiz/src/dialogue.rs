//! Asks the questions in the terminal.

use crate::changed::{MutatedProgram, rust_part};
use crate::cli::{self, Arguments};
use crate::maker::QuestionGenerator;
use crate::question::Question;
use crate::script_question;
use crate::steps::StepQuiz;
use anyhow::Context;
use labs::cli::StepArguments;
use labs::error::CliError;
use labs::targets::Workspace;
use std::io::{BufRead, Write};
use std::process::ExitCode;

/// The width to which text is wrapped, in columns.
const WIDTH: usize = 80;

/// The number of correct answers.
#[derive(Debug, Default)]
struct Score {
    /// The questions about the student's own code.
    own_code: Tally,
    /// The questions about Raft in general.
    raft: Tally,
}

#[derive(Debug, Default)]
struct Tally {
    correct: usize,
    total: usize,
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the code cannot be built or run.
pub fn main(arguments: &Arguments) -> Result<ExitCode, CliError> {
    let workspace = Workspace::current()?;
    let seed = cli::seed(arguments);
    let part = arguments.part.as_str();
    let is_core = rust_part(&workspace, part)?.is_core();

    if let Some(script) = &arguments.script {
        if !is_core {
            return Err(CliError::usage(format!(
                "{part} does not support scripts; choose lab4a or one of the lab 2 parts"
            )));
        }
        return script_question::main(&workspace, arguments, script.as_deref());
    }
    if arguments.page && !is_core {
        return Err(no_page_error(part));
    }
    if is_core && !arguments.page && !arguments.runs {
        let mut quiz = StepQuiz::open(&workspace, part, seed, arguments.reference.as_deref())?;
        return run_in_terminal(|number| quiz.question(number), arguments, seed);
    }

    let program = MutatedProgram::open(&workspace, part, arguments.changes)?;
    let mut generator = QuestionGenerator::new(program, part, seed)?;
    if arguments.page {
        return run_in_browser(generator, arguments);
    }
    generator.set_expected_count(arguments.count.get());
    run_in_terminal(|number| generator.question(number), arguments, seed)
}

/// Asks the questions one by one, or prints them as JSON.
fn run_in_terminal(
    mut next_question: impl FnMut(usize) -> Result<Option<Question>, CliError>,
    arguments: &Arguments,
    seed: u64,
) -> Result<ExitCode, CliError> {
    let count = arguments.count.get();
    let mut score = Score::default();
    for number in 1..=count {
        let Some(question) = next_question(number - 1 + arguments.first)? else {
            println!("There are no more questions for {}.", arguments.part);
            break;
        };
        if arguments.json {
            println!("{}", serde_json::to_string(&question).unwrap_or_default());
            continue;
        }

        println!("\nQuestion {number} of {count}\n");
        print!("{}", format_question(&question));
        let Some(answer) =
            read_answer(question.choices.len()).context("cannot read your answer")?
        else {
            break;
        };
        print!("\n{}", format_explanation(&question, answer));
        score.record(&question, answer);
    }

    if arguments.json {
        return Ok(ExitCode::SUCCESS);
    }
    let runs = if arguments.runs { " --runs" } else { "" };
    println!(
        "\n{}\nTo get the same questions again: cargo labs quiz {}{runs} --count {count} --seed \
         {seed}",
        score.summary(),
        arguments.part
    );
    Ok(ExitCode::SUCCESS)
}

/// Asks the questions in the browser, using the `cargo labs step` page.
fn run_in_browser(
    mut generator: QuestionGenerator,
    arguments: &Arguments,
) -> Result<ExitCode, CliError> {
    generator.with_scripts = true;
    let mut questions = Vec::new();
    while questions.len() < arguments.count.get() {
        // Alternate between questions about Raft and about the student's own design.
        let is_about_own_code = questions.len() % 2 == 1;
        let Some(question) = generator.what_next(is_about_own_code)? else { break };
        if let Some(json) = question.to_page_json() {
            questions.push(json);
        }
    }
    let binary = generator.program().suites.first().map(|suite| suite.binary.path().to_owned());
    if questions.is_empty() {
        return Err(no_page_error(&arguments.part));
    }

    let file = generator.temp_dir().join("questions.json");
    std::fs::write(&file, serde_json::Value::from(questions).to_string())
        .with_context(|| format!("cannot write {}", file.display()))?;
    labs::step::main(&StepArguments {
        what: None,
        seed: None,
        servers: 3,
        export: None,
        port: arguments.port,
        no_browser: arguments.no_browser,
        binary,
        questions: Some(file),
    })
}

fn no_page_error(part: &str) -> CliError {
    CliError::usage(format!(
        "--page is not available for {part}; run the command without --page to answer questions in \
         the terminal"
    ))
}

impl Score {
    fn record(&mut self, question: &Question, answer: usize) {
        let tally = if question.is_about_own_code { &mut self.own_code } else { &mut self.raft };
        tally.total += 1;
        if answer == question.right {
            tally.correct += 1;
        }
    }

    fn summary(&self) -> String {
        let Score { own_code, raft } = self;
        format!(
            "Correct answers: {} of {} about your own code, {} of {} about Raft.",
            own_code.correct, own_code.total, raft.correct, raft.total
        )
    }
}

fn wrap(text: &str, indent: &str) -> String {
    textwrap::fill(text, textwrap::Options::new(WIDTH).subsequent_indent(indent)) + "\n"
}

/// Formats the question with its choices.
pub fn format_question(question: &Question) -> String {
    let mut out = format!("{}\n{}\n", question.before, wrap(&question.text, ""));
    for (number, choice) in (1..).zip(&question.choices) {
        out.push_str(&wrap(&format!("  {number}  {}", choice.text), "     "));
    }
    out
}

/// Explains the correct answer, and what the other choices mean.
pub fn format_explanation(question: &Question, answer: usize) -> String {
    let is_correct = answer == question.right;
    let mut out = if is_correct {
        "Yes.\n".to_owned()
    } else {
        format!("Incorrect. The answer is {}.\n", question.right + 1)
    };
    if !question.after.is_empty() {
        out.push_str(&format!("\n{}\n", question.after));
    }

    // After a correct answer, explain every wrong choice. Otherwise, explain only the chosen one.
    for (index, choice) in question.choices.iter().enumerate() {
        if index != question.right && (is_correct || index == answer) {
            out.push_str(&wrap(&format!("  {} {}", index + 1, choice.why), "    "));
        }
    }

    out.push_str(&wrap(
        &format!("  Lines that determine the answer: {}", question.lines.join(", ")),
        "    ",
    ));
    let Question { source, test, seed, .. } = question;
    if !source.is_empty() {
        out.push_str(&wrap(&format!("  Further reading: {source}"), "    "));
    }
    if !test.is_empty() {
        out.push_str(&wrap(&format!("  To see the run: cargo labs replay {test} {seed}"), "    "));
    }
    out
}

/// Reads the number of a choice, and returns its index. Returns `None` if the user quits.
fn read_answer(choice_count: usize) -> std::io::Result<Option<usize>> {
    loop {
        print!("\nYour answer (1 to {choice_count}, or q to quit): ");
        std::io::stdout().flush()?;
        let mut line = String::new();
        if std::io::stdin().lock().read_line(&mut line)? == 0 {
            println!();
            return Ok(None);
        }
        match line.trim() {
            "q" | "Q" | "quit" | "exit" => return Ok(None),
            number => match number.parse::<usize>() {
                Ok(number) if (1..=choice_count).contains(&number) => return Ok(Some(number - 1)),
                _ => println!("Invalid choice `{number}`. Enter one of the numbers above."),
            },
        }
    }
}
