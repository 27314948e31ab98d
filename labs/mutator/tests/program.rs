//! Tests a program with many mutants: it runs the selected mutant, records which blocks it enters,
//! and stops infinite loops.

use mutator::bodies;
use mutator::program::{
    COVERAGE_VAR, MUTANT_VAR, PROBE, Version, block_name, blocks, with_versions,
};
use std::process::{Command, Output};

const ORIGINAL: &str = "\
struct Counter { by: u32 }

impl Counter {
    fn next(&self, from: u32) -> u32 {
        fn inner() -> u32 { 0 }
        if from > 100 { return from; }
        from + self.by + inner()
    }
    const fn twice() -> u32 { 6 }
}

fn main() {
    println!(\"{} {}\", Counter { by: 1 }.next(5), Counter::twice());
}
";

struct TestProgram {
    dir: tempfile::TempDir,
}

impl TestProgram {
    fn build(path: Option<&str>) -> TestProgram {
        let version = |body, mutant, text: &str| Version { body, mutant, text: text.to_owned() };
        let versions = [
            version(0, 1, "{ if from == 5 { return 50 } from }"),
            version(0, 3, "{ self.by }"),
            // `cargo check` accepts these two, but by default a build does not.
            version(0, 5, "{ let zero = 0; zero - 1 }"),
            version(0, 6, "{ from / 0 }"),
            version(1, 2, "{ println!(\"other\") }"),
            version(1, 4, "{ let mut n = 0; while n < 1 { n += 0; } }"),
        ];
        let dir = tempfile::tempdir().expect("a temporary directory can be created");
        let program = with_versions(ORIGINAL, &versions, path).expect("the text is valid Rust");
        for (mutant, range) in &program.ranges {
            assert!(
                *mutant == PROBE
                    || program.mutant_at(&(range.start + 1..range.start + 2)) == Some(*mutant)
            );
        }
        std::fs::write(dir.path().join("main.rs"), program.text).expect("the file can be written");
        let mut rustc = Command::new("rustc");
        rustc.args(["--edition=2024", "-o", "program", "main.rs"]).current_dir(dir.path());
        let output = rustc.output().expect("rustc starts");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        TestProgram { dir }
    }

    fn run(&self, mutant: Option<usize>) -> Output {
        let mut command = Command::new(self.dir.path().join("program"));
        command.env_remove(MUTANT_VAR).envs(mutant.map(|mutant| (MUTANT_VAR, mutant.to_string())));
        command
            .env(COVERAGE_VAR, self.dir.path().join("reached"))
            .output()
            .expect("the program starts")
    }

    fn stdout(&self, mutant: Option<usize>) -> String {
        String::from_utf8(self.run(mutant).stdout).expect("the output is valid UTF-8")
    }
}

#[test]
fn the_program_runs_the_selected_mutant() {
    let program = TestProgram::build(None);
    let outputs = [program.stdout(None), program.stdout(Some(0))];
    assert_eq!(
        outputs,
        ["6 6\n", "6 6\n"],
        "without a mutant, the program should behave like the original"
    );
    assert_eq!(
        [1, 2, 3].map(|mutant| program.stdout(Some(mutant))),
        ["50 6\n", "other\n", "1 6\n"]
    );
}

#[test]
fn the_program_records_blocks_and_stops_endless_loops() {
    let program = TestProgram::build(Some("src/main.rs"));
    assert_eq!(program.stdout(Some(PROBE)), "6 6\n");
    let reached = std::fs::read_to_string(program.dir.path().join("reached"))
        .expect("the program has written the file");
    let blocks = blocks(ORIGINAL).expect("the text is valid Rust");
    let count_marks = |text: &str| {
        let offset = ORIGINAL.find(text).expect("the original contains this text");
        reached
            .lines()
            .filter(|line| {
                **line == block_name("src/main.rs", &blocks, &(offset..offset + text.len()))
            })
            .count()
    };
    assert_eq!(
        [count_marks("from + self.by"), count_marks("println"), count_marks("return from")],
        [1, 1, 0],
        "{reached}"
    );

    let loop_output = program.run(Some(4));
    assert!(
        String::from_utf8_lossy(&loop_output.stderr).contains("a loop never ends"),
        "{loop_output:?}"
    );
}

#[test]
fn nested_and_const_functions_are_skipped() {
    let text = "fn one() { fn inner() { 1 } 2 }\nconst fn two() {}\ntrait T { fn none(); fn \
                three() { '}' } }\n";
    let bodies: Vec<&str> = bodies(text)
        .expect("the text is valid Rust")
        .into_iter()
        .map(|body| &text[body.bytes])
        .collect();
    assert_eq!(bodies, ["{ fn inner() { 1 } 2 }", "{ '}' }"]);
}
