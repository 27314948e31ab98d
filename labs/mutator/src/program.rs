//! Builds one program with many mutants: each function contains all of its versions, and an
//! environment variable selects one.
//!
//! Do not use such a program to find source locations: its line numbers differ from those of the
//! original files.

use crate::bodies::bodies;
use std::fmt::Write;
use std::ops::Range;
use syn::visit::{self, Visit};

/// The internal environment variable that selects a mutant by its 1-based number. If it is not set,
/// the program behaves like the original.
pub const MUTANT_VAR: &str = "RAFTLAB_MUTANT";

/// The internal environment variable that holds the path of a coverage file. If it is set and
/// [`MUTANT_VAR`] is [`PROBE`], the program behaves like the original and appends a line to the
/// file for each block it enters, containing the source path and the block number.
pub const COVERAGE_VAR: &str = "RAFTLAB_REACHED";
/// A reserved number that matches no mutant.
pub const PROBE: usize = 1_000_000_000;

/// The version of the generated code. Increment it whenever the same mutants would produce a
/// program with different behaviour or output, so that cached programs are rebuilt.
pub const FORMAT_VERSION: u32 = 2;

/// The maximum number of loop iterations. A correct solution never reaches it. A mutant with an
/// infinite loop panics at this limit, always at the same point.
const MAX_ITERATIONS: u32 = 200_000;
/// The same limit for programs with switchable versions, which only run on small states.
const MAX_SWITCHABLE_ITERATIONS: u32 = 500;

/// An alternative body of a function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// The index of the function in the file's bodies.
    pub body: usize,
    /// The mutant's 1-based number.
    pub mutant: usize,
    /// The body, including the braces.
    pub text: String,
}

/// A source file that contains several versions of its functions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Program {
    /// The text of the file.
    pub text: String,
    /// For each version, the number of its mutant and its byte range in the text.
    pub ranges: Vec<(usize, Range<usize>)>,
}

impl Program {
    /// Returns the mutant whose version contains these bytes.
    pub fn mutant_at(&self, bytes: &Range<usize>) -> Option<usize> {
        let contains = |range: &Range<usize>| range.start <= bytes.start && bytes.end <= range.end;
        self.ranges
            .iter()
            .find(|(mutant, range)| *mutant != PROBE && contains(range))
            .map(|(mutant, _)| *mutant)
    }
}

/// Returns the file with these versions added alongside the original functions.
///
/// If a `path` is given, the program can record which blocks it enters ([`COVERAGE_VAR`]), and the
/// number of loop iterations is limited. The limit also applies to the original functions, because
/// a mutant elsewhere may prevent them from finishing.
///
/// # Errors
/// Returns an error if the file is not valid Rust.
pub fn with_versions(
    original: &str,
    versions: &[Version],
    path: Option<&str>,
) -> syn::Result<Program> {
    // The variable is read only once, because some functions run a million times per second.
    let selector = format!(
        "static MUTANT: std::sync::LazyLock<usize> = std::sync::LazyLock::new(|| {{
        std::env::var({MUTANT_VAR:?}).ok().and_then(|number| number.parse().ok()).unwrap_or(0)
    }});
    match *MUTANT"
    );
    let max_iterations = if path.is_some() { Some(MAX_ITERATIONS) } else { None };
    generate(original, versions, &selector, max_iterations, path)
}

/// Like [`with_versions`], but the program can switch versions while it runs: each call of a
/// function reads the `AtomicUsize` named `variable`. The number of loop iterations is limited.
///
/// # Errors
/// Returns an error if the file is not valid Rust.
pub fn with_switchable_versions(
    original: &str,
    versions: &[Version],
    variable: &str,
) -> syn::Result<Program> {
    let selector = format!("match {variable}.load(std::sync::atomic::Ordering::Relaxed)");
    generate(original, versions, &selector, Some(MAX_SWITCHABLE_ITERATIONS), None)
}

/// Generates the program. `selector` is the start of a `match` on the number of the selected
/// version.
fn generate(
    original: &str,
    versions: &[Version],
    selector: &str,
    max_iterations: Option<u32>,
    path: Option<&str>,
) -> syn::Result<Program> {
    let with_limits = |body: &str| match max_iterations {
        Some(max) => with_loop_limits(body, max),
        None => body.to_owned(),
    };

    // Copy the file, and replace each body that has versions with a `match` that selects one.
    let mut program = Program::default();
    let mut copied_until = 0;
    for (number, body) in bodies(original)?.into_iter().enumerate() {
        program.text.push_str(&original[copied_until..body.bytes.start]);
        copied_until = body.bytes.end;
        let body_versions: Vec<&Version> =
            versions.iter().filter(|version| version.body == number).collect();
        if body_versions.is_empty() {
            program.text.push_str(&with_limits(&original[body.bytes]));
            continue;
        }

        let mut arms = Vec::new();
        for version in body_versions {
            arms.push(Arm { mutant: version.mutant, body: with_limits(&version.text) });
        }
        if let Some(path) = path {
            arms.push(Arm { mutant: PROBE, body: with_coverage(path, original, &body.bytes)? });
        }
        write_dispatch(selector, &arms, &with_limits(&original[body.bytes]), &mut program);
    }
    program.text.push_str(&original[copied_until..]);
    Ok(program)
}

/// An arm of the `match` that selects a version of a function.
struct Arm {
    /// The number that selects it.
    mutant: usize,
    body: String,
}

/// Writes a function body that runs the selected version.
fn write_dispatch(selector: &str, arms: &[Arm], original: &str, program: &mut Program) {
    let _ = write!(program.text, "{{\n    {selector} {{");
    for Arm { mutant, body } in arms {
        // These lints would fail the build, after `cargo check` has accepted the mutant.
        program.text.push_str("\n        #[allow(arithmetic_overflow, unconditional_panic)]");
        let _ = write!(program.text, "\n        {mutant} => ");
        let start = program.text.len();
        program.text.push_str(body);
        program.ranges.push((*mutant, start..program.text.len()));
    }
    let _ = write!(program.text, "\n        _ => {original}\n    }}\n}}");
}

/// Returns the byte ranges of the blocks in a file's functions, outer blocks first.
///
/// # Errors
/// Returns an error if the file is not valid Rust.
pub fn blocks(text: &str) -> syn::Result<Vec<Range<usize>>> {
    let mut collector = BlockCollector { blocks: Vec::new() };
    collector.visit_file(&crate::parse(text)?);
    collector.blocks.sort_by_key(|block| block.start);
    Ok(collector.blocks)
}

/// Returns the name of the innermost block around these bytes, as written to the [`COVERAGE_VAR`]
/// file.
///
/// Decision: blocks are identified by number. Byte offsets would shift with every comment edit, and
/// would no longer match a cached program.
pub fn block_name(path: &str, blocks: &[Range<usize>], range: &Range<usize>) -> String {
    let enclosing_block =
        blocks.iter().rposition(|block| block.start < range.start && range.end < block.end);
    format!("{path}#{}", enclosing_block.map_or(0, |number| number + 1))
}

/// Instruments each block of a function body to record the first time that the block is entered.
fn with_coverage(path: &str, text: &str, body: &Range<usize>) -> syn::Result<String> {
    let mut out = String::new();
    let mut copied_until = body.start;
    for (number, block) in (1..).zip(blocks(text)?) {
        if block.start < body.start || block.end > body.end {
            continue;
        }
        // Insert the code right after the opening brace.
        let offset = block.start + 1;
        let _ = write!(
            out,
            "{} {{ static SEEN: std::sync::Once = std::sync::Once::new(); SEEN.call_once(|| {{
                if let Ok(path) = std::env::var({COVERAGE_VAR:?}) {{
                    let file = std::fs::OpenOptions::new().create(true).append(true).open(path);
                    let _ = std::io::Write::write_all(&mut file.expect(\"the list can be written\"), b\"{path}#{number}\\n\");
                }}
            }}); }} ",
            &text[copied_until..offset]
        );
        copied_until = offset;
    }
    out.push_str(&text[copied_until..body.end]);
    Ok(out)
}

struct BlockCollector {
    blocks: Vec<Range<usize>>,
}

impl<'ast> Visit<'ast> for BlockCollector {
    fn visit_block(&mut self, block: &'ast syn::Block) {
        self.blocks.push(crate::bodies::byte_range(block));
        visit::visit_block(self, block);
    }
}

/// Adds an iteration counter to each loop in a function body that might not terminate.
fn with_loop_limits(body: &str, max_iterations: u32) -> String {
    // Parsing is slow, and most functions have no such loop.
    if !body.contains("loop") && !body.contains("while") {
        return body.to_owned();
    }
    let Ok(block) = syn::parse_str::<syn::Block>(body) else { return body.to_owned() };
    let mut loops = LoopLimiter { insertions: Vec::new(), max_iterations };
    loops.visit_block(&block);

    // If two insertions have the same position, the one for the outer loop comes first.
    loops.insertions.sort_by_key(|insertion| insertion.offset);
    let mut out = String::with_capacity(body.len());
    let mut copied_until = 0;
    for Insertion { offset, text } in loops.insertions {
        out.push_str(&body[copied_until..offset]);
        out.push_str(&text);
        copied_until = offset;
    }
    out.push_str(&body[copied_until..]);
    out
}

/// Text to insert at a byte offset of a function body.
struct Insertion {
    offset: usize,
    text: String,
}

/// Collects the insertions that limit the loops of a function body.
struct LoopLimiter {
    insertions: Vec<Insertion>,
    max_iterations: u32,
}

impl LoopLimiter {
    /// Wraps a loop in a block that declares a counter, and checks that at the start of its body.
    fn add(&mut self, node: &impl syn::spanned::Spanned, block: &syn::Block) {
        let node = node.span().byte_range();
        let body_start = block.brace_token.span.open().byte_range().end;
        let max = self.max_iterations;
        let check =
            format!(" __turns += 1; if __turns > {max} {{ panic!(\"a loop never ends\") }} ");
        self.insertions
            .push(Insertion { offset: node.start, text: "{ let mut __turns = 0_u32; ".to_owned() });
        self.insertions.push(Insertion { offset: body_start, text: check });
        self.insertions.push(Insertion { offset: node.end, text: " }".to_owned() });
    }
}

impl<'ast> Visit<'ast> for LoopLimiter {
    fn visit_expr_loop(&mut self, node: &'ast syn::ExprLoop) {
        self.add(node, &node.body);
        visit::visit_expr_loop(self, node);
    }

    fn visit_expr_while(&mut self, node: &'ast syn::ExprWhile) {
        self.add(node, &node.body);
        visit::visit_expr_while(self, node);
    }
}
