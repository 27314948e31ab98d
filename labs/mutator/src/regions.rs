//! Regions: the function bodies that belong to the solution. The starter contains stubs in their
//! place.
//!
//! A marker is a line of the form `// region lab2a: <sentence>`, directly above a function or among
//! its attributes and docs. The region is the whole body of that function. If its first lines end
//! with `// provided`, the stub keeps them.
//!
//! Invariants: a parser finds the functions, so braces in strings and comments have no effect.
//! Everything outside the replaced bodies stays the same, byte for byte.

use std::ops::Range;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use tracecheck::text::lines_containing;

/// The start of a marker line, after the indentation.
const MARKER: &str = "// region";
/// The first and last line of a block of other solution code, such as types or a trait's methods.
const SOLUTION_MARKER: &str = "// solution";
const SOLUTION_END: &str = "// end of solution";
/// The end of a line at the start of a body that the stub keeps.
const PROVIDED_MARKER: &str = "// provided";
/// The line width at which rustfmt wraps.
const MAX_LINE_WIDTH: usize = 100;

/// A function body that belongs to the solution.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Region {
    /// The part of the course, for example `lab2a`.
    pub lab: String,
    /// What students have to write.
    pub description: String,
    /// The name of the function.
    pub function: String,
    /// The function's return type, as written. `None` if it returns nothing.
    pub output: Option<String>,
    /// The 1-based line of the marker.
    pub line: usize,
    /// The byte range of the body, including the braces.
    body: Range<usize>,
    /// The indentation of the function's last line.
    indent: String,
    /// The lines that the stub keeps.
    provided: String,
}

impl Region {
    /// Returns the solution's body, including the braces. `text` is the file that contains this
    /// region.
    pub fn body<'a>(&self, text: &'a str) -> &'a str {
        &text[self.body.clone()]
    }
}

/// An invalid marker, or a file that is not valid Rust.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MarkerError {
    /// The 1-based line number.
    pub line: usize,
    /// What is wrong and how to fix it.
    pub message: String,
}

/// Returns the regions of a file, in order.
///
/// # Errors
/// Returns an error if the file is not valid Rust, or if a marker is malformed or does not belong
/// to exactly one function. Only the first such marker is reported.
pub fn find(text: &str) -> Result<Vec<Region>, MarkerError> {
    scan(text, Err)
}

/// Like [`find`], but skips invalid markers. Students may move functions, and editors fold code
/// between `// region` comments.
pub fn find_valid(text: &str) -> Vec<Region> {
    scan(text, |_| Ok(())).unwrap_or_default()
}

/// Returns the regions of a file. `on_invalid` decides whether an invalid marker ends the search.
fn scan(
    text: &str,
    on_invalid: fn(MarkerError) -> Result<(), MarkerError>,
) -> Result<Vec<Region>, MarkerError> {
    let mut markers = Vec::new();
    for (number, line) in lines_containing(text, &[MARKER]) {
        // `// regional` is an ordinary comment.
        if let Some(rest) = line.trim().strip_prefix(MARKER)
            && (rest.is_empty() || rest.starts_with([' ', ':']))
        {
            markers.push((number, rest));
        }
    }
    if markers.is_empty() {
        return Ok(Vec::new());
    }

    // Match each marker with the function below it.
    let functions = functions(text)?;
    let lines: Vec<&str> = text.lines().collect();
    let mut regions: Vec<Region> = Vec::new();
    for (line, marker) in markers {
        let report = |message: &str| on_invalid(MarkerError { line, message: message.to_owned() });
        let Some((lab, description)) = parse_lab_and_description(marker) else {
            report("invalid marker; expected `// region lab2a: What the student has to write.`")?;
            continue;
        };
        let Some(function) = function_below(line, &functions, &lines) else {
            report(
                "no function directly below this marker; put the marker above the function whose \
                 body is the solution, or among its attributes",
            )?;
            continue;
        };
        if let Some(other) =
            regions.iter().find(|region| region.body.contains(&function.body.start))
        {
            report(&format!(
                "`{}` already belongs to the region on line {}; a function can have only one \
                 marker",
                function.name, other.line
            ))?;
            continue;
        }

        regions.push(Region {
            lab: lab.to_owned(),
            description: description.to_owned(),
            function: function.name.clone(),
            output: function.output.clone().map(|output| text[output].to_owned()),
            line,
            body: function.body.clone(),
            indent: indent_at(text, function.body.end),
            provided: provided_lines(&text[function.body.clone()]),
        });
    }
    Ok(regions)
}

fn provided_lines(body: &str) -> String {
    let lines = body.split_inclusive('\n').skip(1);
    lines.take_while(|line| line.trim_end().ends_with(PROVIDED_MARKER)).collect()
}

/// Returns the indentation of the line that contains this offset.
fn indent_at(text: &str, offset: usize) -> String {
    let line_start = text[..offset].rfind('\n').map_or(0, |newline| newline + 1);
    text[line_start..].chars().take_while(|character| matches!(character, ' ' | '\t')).collect()
}

/// Splits the rest of a marker line, after [`MARKER`], into the part and the description.
fn parse_lab_and_description(rest: &str) -> Option<(&str, &str)> {
    let (lab, description) = rest.strip_prefix(' ')?.split_once(':')?;
    let lab = lab.trim();
    let description = description.trim();
    if lab.is_empty() || lab.contains(' ') || description.is_empty() {
        return None;
    }
    Some((lab, description))
}

/// Returns the next function below this line, if there are only comments, blank lines and the
/// function's own attributes in between.
fn function_below<'a>(
    marker_line: usize,
    functions: &'a [Function],
    lines: &[&str],
) -> Option<&'a Function> {
    let next = functions
        .iter()
        .filter(|function| function.line > marker_line)
        .min_by_key(|function| function.line)?;
    let mut lines_between =
        lines.iter().take(next.first_line - 1).skip(marker_line).map(|line| line.trim());
    if lines_between.all(|line| line.is_empty() || line.starts_with("//")) {
        Some(next)
    } else {
        None
    }
}

/// Returns the file with the bodies of all these regions replaced. `new_body` receives the region
/// and its current body. Both the old and the new body include the braces.
pub fn replace_bodies<'a>(
    text: &str,
    regions: impl IntoIterator<Item = &'a Region>,
    new_body: impl Fn(&Region, &str) -> String,
) -> String {
    let mut regions: Vec<&Region> = regions.into_iter().collect();
    regions.sort_by_key(|region| region.body.start);
    let mut out = String::with_capacity(text.len());
    let mut copied_until = 0;
    for region in regions {
        out.push_str(&text[copied_until..region.body.start]);
        out.push_str(&new_body(region, region.body(text)));
        copied_until = region.body.end;
    }
    out.push_str(&text[copied_until..]);
    out
}

/// Returns the file without the lines from `// solution PART: TASK` to `// end of solution`, and
/// those lines. The task takes their place.
///
/// # Errors
/// Returns an error if such a block has no end.
pub fn split_solutions(text: &str, lab: &str) -> Result<(String, String), MarkerError> {
    let marker = format!("{SOLUTION_MARKER} {lab}: ");
    let mut remaining = String::new();
    let mut withheld = String::new();
    // Inside a block, the number of its first line.
    let mut block_start = None;
    for (number, line) in (1..).zip(text.split_inclusive('\n')) {
        match block_start {
            None if line.trim_start().starts_with(&marker) => {
                remaining += &line.replacen(SOLUTION_MARKER, "//", 1);
                block_start = Some(number);
            }
            None => remaining += line,
            Some(_) if line.trim() == SOLUTION_END => block_start = None,
            Some(_) => withheld += line,
        }
    }

    match block_start {
        None => Ok((remaining, withheld)),
        Some(line) => Err(MarkerError {
            line,
            message: format!("this block has no end; add the line `{SOLUTION_END}`"),
        }),
    }
}

/// Returns the line of each block's marker, and the part that it names.
pub fn solution_markers(text: &str) -> impl Iterator<Item = (usize, &str)> {
    lines_containing(text, &[SOLUTION_MARKER]).into_iter().filter_map(|(number, line)| {
        let rest = line.trim_start().strip_prefix(SOLUTION_MARKER)?;
        let (lab, _) = parse_lab_and_description(rest)?;
        Some((number, lab))
    })
}

/// Returns a body that fails with the region's description, formatted as rustfmt would format it.
pub fn stub(region: &Region) -> String {
    let Region { lab, description, function, indent, provided, .. } = region;
    let message = format!("{lab}: {function}: {description}");
    let mut call = format!("{indent}    labrpc::not_implemented!({message:?})");
    if call.chars().count() > MAX_LINE_WIDTH {
        call = format!(
            "{indent}    labrpc::not_implemented!(\n{indent}        {message:?}\n{indent}    )"
        );
    }
    format!("{{\n{provided}{call}\n{indent}}}")
}

/// A function in a file. Lines are counted from 1, and ranges are in bytes.
struct Function {
    name: String,
    output: Option<Range<usize>>,
    /// The line on which its attributes and docs start.
    first_line: usize,
    /// The line that contains the function's name.
    line: usize,
    body: Range<usize>,
}

/// Returns the functions of a file. A function comes before the functions nested in it.
fn functions(text: &str) -> Result<Vec<Function>, MarkerError> {
    let file = crate::parse(text).map_err(|error| MarkerError {
        line: error.span().start().line,
        message: format!("invalid Rust: {error}"),
    })?;
    let mut collector = FunctionCollector { functions: Vec::new() };
    collector.visit_file(&file);
    Ok(collector.functions)
}

struct FunctionCollector {
    functions: Vec<Function>,
}

impl FunctionCollector {
    fn add(&mut self, item: &impl Spanned, signature: &syn::Signature, body: &syn::Block) {
        let output = match &signature.output {
            syn::ReturnType::Type(_, output) => Some(output.span().byte_range()),
            syn::ReturnType::Default => None,
        };
        self.functions.push(Function {
            name: signature.ident.to_string(),
            output,
            first_line: item.span().start().line,
            line: signature.ident.span().start().line,
            body: crate::bodies::byte_range(body),
        });
    }
}

impl<'ast> Visit<'ast> for FunctionCollector {
    fn visit_item_fn(&mut self, item: &'ast syn::ItemFn) {
        self.add(item, &item.sig, &item.block);
        visit::visit_item_fn(self, item);
    }

    fn visit_impl_item_fn(&mut self, item: &'ast syn::ImplItemFn) {
        self.add(item, &item.sig, &item.block);
        visit::visit_impl_item_fn(self, item);
    }

    fn visit_trait_item_fn(&mut self, item: &'ast syn::TraitItemFn) {
        if let Some(body) = &item.default {
            self.add(item, &item.sig, body);
        }
        visit::visit_trait_item_fn(self, item);
    }
}
