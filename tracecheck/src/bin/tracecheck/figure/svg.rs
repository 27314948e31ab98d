//! Writes shapes and text as SVG.
//!
//! A figure has its own background, so it can be read on any page. Its light colours are attributes,
//! which also work in programs that ignore style sheets. A style sheet replaces them on dark screens.
//! Colour is never the only difference between two things.

use std::fmt::Write;
use tracecheck::escape_control;

pub(super) const FONT_SIZE: i32 = 16;
pub(super) const LINE_HEIGHT: i32 = 19;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Color {
    Paper,
    Ink,
    Faint,
    Alarm,
    /// One of four backgrounds, which repeat.
    Tint(u64),
}

/// The class of each colour, and its value on light and on dark pages.
const PALETTE: [(&str, &str, &str); 8] = [
    ("paper", "#ffffff", "#161b22"),
    ("ink", "#1f2328", "#e6edf3"),
    ("faint", "#656d76", "#9198a1"),
    ("alarm", "#c4162a", "#ff8a80"),
    ("tint0", "#eee3fb", "#43306b"),
    ("tint1", "#dcebfc", "#173d66"),
    ("tint2", "#fdeec2", "#5a4510"),
    ("tint3", "#d8f3de", "#1a4a2b"),
];

impl Color {
    fn index(self) -> usize {
        match self {
            Color::Paper => 0,
            Color::Ink => 1,
            Color::Faint => 2,
            Color::Alarm => 3,
            Color::Tint(number) => 4 + (number % 4) as usize,
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Point {
    pub(super) x: i32,
    pub(super) y: i32,
}

#[derive(Clone, Copy)]
pub(super) struct Stroke {
    pub(super) color: Color,
    pub(super) width: i32,
    pub(super) is_dashed: bool,
}

impl Stroke {
    pub(super) const fn solid(color: Color, width: i32) -> Stroke {
        Stroke { color, width, is_dashed: false }
    }

    pub(super) const fn dashed(color: Color, width: i32) -> Stroke {
        Stroke { color, width, is_dashed: true }
    }
}

/// Where a text is, relative to its point.
#[derive(Clone, Copy)]
pub(super) enum Anchor {
    Start,
    Middle,
    End,
}

pub(super) struct Canvas {
    width: i32,
    height: i32,
    body: String,
}

impl Canvas {
    pub(super) fn new(width: i32, height: i32) -> Canvas {
        let mut canvas = Canvas { width, height, body: String::new() };
        let size = Point { x: width - 2, y: height - 2 };
        canvas.rectangle(Point { x: 1, y: 1 }, size, Color::Paper, Stroke::solid(Color::Faint, 0));
        canvas
    }

    fn add(&mut self, element: std::fmt::Arguments<'_>) {
        writeln!(self.body, "{element}").expect("a string accepts any text");
    }

    pub(super) fn rectangle(&mut self, corner: Point, size: Point, fill: Color, stroke: Stroke) {
        let (Point { x, y }, paint) = (corner, paint(Some(fill), Some(stroke)));
        let Point { x: width, y: height } = size;
        self.add(format_args!(
            r#"<rect x="{x}" y="{y}" width="{width}" height="{height}" rx="4"{paint}/>"#
        ));
    }

    pub(super) fn line(&mut self, from: Point, to: Point, stroke: Stroke) {
        let paint = paint(None, Some(stroke));
        self.add(format_args!(r#"<path d="M{} {}L{} {}"{paint}/>"#, from.x, from.y, to.x, to.y));
    }

    pub(super) fn arrow(&mut self, from: Point, to: Point, stroke: Stroke) {
        const HEAD_LENGTH: f64 = 12.0;
        const HEAD_HALF_WIDTH: f64 = 5.0;
        self.line(from, to, stroke);

        let (dx, dy) = (f64::from(to.x - from.x), f64::from(to.y - from.y));
        let length = (dx * dx + dy * dy).sqrt().max(1.0);
        let (dx, dy) = (dx / length, dy / length);
        let corner = |side: f64| {
            let x = f64::from(to.x) - dx * HEAD_LENGTH - dy * HEAD_HALF_WIDTH * side;
            let y = f64::from(to.y) - dy * HEAD_LENGTH + dx * HEAD_HALF_WIDTH * side;
            format!("{x:.0} {y:.0}")
        };
        let paint = paint(Some(stroke.color), None);
        let (left, right) = (corner(1.0), corner(-1.0));
        self.add(format_args!(r#"<path d="M{} {}L{left}L{right}Z"{paint}/>"#, to.x, to.y));
    }

    pub(super) fn cross(&mut self, Point { x, y }: Point) {
        const RADIUS: i32 = 7;
        for side in [RADIUS, -RADIUS] {
            let (from, to) =
                (Point { x: x - RADIUS, y: y - side }, Point { x: x + RADIUS, y: y + side });
            self.line(from, to, Stroke::solid(Color::Alarm, 3));
        }
    }

    /// Writes one line, whose middle is at the height of `at`.
    pub(super) fn text(&mut self, at: Point, anchor: Anchor, color: Color, text: &str) {
        self.styled_text(at, anchor, color, "", text);
    }

    pub(super) fn bold_text(&mut self, at: Point, anchor: Anchor, text: &str) {
        self.styled_text(at, anchor, Color::Ink, r#" font-weight="bold""#, text);
    }

    fn styled_text(&mut self, at: Point, anchor: Anchor, color: Color, style: &str, text: &str) {
        let anchor = match anchor {
            Anchor::Start => "",
            Anchor::Middle => r#" text-anchor="middle""#,
            Anchor::End => r#" text-anchor="end""#,
        };
        let (paint, text) = (paint(Some(color), None), escape(text));
        let baseline = at.y + FONT_SIZE / 3;
        self.add(format_args!(
            r#"<text x="{}" y="{baseline}"{anchor}{style}{paint}>{text}</text>"#,
            at.x
        ));
    }

    /// Writes lines in a box around `centre`, which hides what is behind them.
    pub(super) fn label(&mut self, centre: Point, lines: &[String], fill: Color, stroke: Stroke) {
        let size = label_size(lines);
        let corner = Point { x: centre.x - size.x / 2, y: centre.y - size.y / 2 };
        self.rectangle(corner, size, fill, stroke);
        let color = if stroke.color == Color::Alarm { Color::Alarm } else { Color::Ink };
        self.lines(centre, color, lines);
    }

    pub(super) fn lines(&mut self, centre: Point, color: Color, lines: &[String]) {
        let mut y = centre.y - (lines.len() as i32 - 1) * LINE_HEIGHT / 2;
        for line in lines {
            self.text(Point { x: centre.x, y }, Anchor::Middle, color, line);
            y += LINE_HEIGHT;
        }
    }

    /// Returns the file.
    pub(super) fn finish(self, alternative_text: &str) -> String {
        let Canvas { width, height, body } = self;
        let title = escape(alternative_text);
        let mut dark = String::new();
        for (class, _, color) in PALETTE {
            dark += &format!(".fill-{class}{{fill:{color}}}.stroke-{class}{{stroke:{color}}}");
        }
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" \
             viewBox=\"0 0 {width} {height}\" role=\"img\" font-size=\"{FONT_SIZE}\" \
             font-family=\"Helvetica, Arial, sans-serif\">\n<title>{title}</title>\n\
             <style>@media screen and (prefers-color-scheme: dark){{{dark}}}</style>\n{body}</svg>\n"
        )
    }
}

fn paint(fill: Option<Color>, stroke: Option<Stroke>) -> String {
    let mut attributes = String::new();
    let mut classes = Vec::new();
    if let Some(fill) = fill {
        let (class, color, _) = PALETTE[fill.index()];
        attributes += &format!(r#" fill="{color}""#);
        classes.push(format!("fill-{class}"));
    }
    if let Some(Stroke { color, width: width @ 1.., is_dashed }) = stroke {
        let (class, color, _) = PALETTE[color.index()];
        let dashes = if is_dashed { r#" stroke-dasharray="5 5""# } else { "" };
        attributes += &format!(r#" stroke="{color}" stroke-width="{width}"{dashes}"#);
        classes.push(format!("stroke-{class}"));
    }
    format!(r#"{attributes} class="{}""#, classes.join(" "))
}

/// Keeps text from becoming markup, and replaces the characters that XML does not allow.
fn escape(text: &str) -> String {
    let text = escape_control(text).replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}");
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Estimates the width of a text, with a margin, because the reader's font is not known.
pub(super) fn text_width(text: &str) -> i32 {
    let width = |character| match character {
        ' ' | '.' | ',' | ':' | '(' | ')' | '/' | 'f' | 'i' | 'j' | 'l' | 't' => 5,
        'A'..='Z' | 'm' | 'w' => 12,
        // These are mostly East Asian characters and emoji.
        '\u{2e80}'.. => 17,
        _ => 9,
    };
    text.chars().map(width).sum()
}

pub(super) fn label_size(lines: &[String]) -> Point {
    let width = lines.iter().map(|line| text_width(line)).max().unwrap_or(0);
    Point { x: width + 14, y: lines.len() as i32 * LINE_HEIGHT + 6 }
}

/// Breaks a text into at most four lines of this width, and ends it with `…` if that is too little.
pub(super) fn wrap(text: &str, width: i32) -> Vec<String> {
    const MAX_LINES: usize = 4;
    let mut lines = Vec::new();
    let mut line = String::new();
    for character in escape_control(text).chars() {
        line.push(character);
        if text_width(line.trim_end()) <= width {
            continue;
        }
        if lines.len() + 1 == MAX_LINES {
            line.pop();
            line.pop();
            line.push('…');
            break;
        }
        // Break at the last space, or else before this character.
        let end = line.trim_end().rfind(' ').unwrap_or(line.len() - character.len_utf8());
        let rest = line.split_off(end).trim_start().to_owned();
        lines.push(std::mem::replace(&mut line, rest));
    }
    lines.push(line);
    lines
}
