//! Measures how fast a browser renders trace pages: `cargo run -p tracecheck --example view --
//! PAGE.html…`
//!
//! Each page is scrolled from top to bottom and then zoomed out until all of it is visible, with
//! one row per record. A browser renders at most 60 frames per second, or one every 16.7 ms. To
//! generate input, run the `speed` example: `speed 100000 run.jsonl` writes a run with 100,000
//! records.

use std::fs;
use testkit::browser::Browser;

/// Scrolls and zooms the page. Returns the number of records, the load time in milliseconds, and
/// the frame times in tenths of a millisecond: the median, the 95th percentile and the maximum,
/// first for scrolling, then for zooming.
const MEASURE_SCRIPT: &str = "(async () => {
    const frame = () => new Promise(requestAnimationFrame), steps = 200;
    const time = async (change) => {
        const took = [];
        let last = await frame();
        for (let step = 0; step < steps; step++) {
            change(step / steps);
            refresh();
            const now = await frame();
            took.push(Math.round((now - last) * 10));
            last = now;
        }
        took.sort((a, b) => a - b);
        return [took[steps / 2], took[steps * 0.95], took[steps - 1]];
    };
    const loaded = Math.round(performance.getEntriesByType('navigation')[0].loadEventEnd);
    setMode('all');
    await frame();
    const scrolled = await time((part) => sight.top = height * part);
    const whole = (sight.height - HEAD) / (height + 1);
    const zoomed = await time((part) => [sight.top, sight.pitch] = [height / 2 * (1 - part), 22 * (whole / 22) ** part]);
    return [count, loaded, ...scrolled, ...zoomed];
})()";

fn main() {
    let mut browser = Browser::start();
    println!(
        "                                      ms until   ms between frames: median, 95th \
         percentile, maximum"
    );
    println!("page                    events     MB   loaded        scrolling             zooming");
    for page in std::env::args().skip(1) {
        let path = fs::canonicalize(&page).expect("the page should exist");
        let bytes = fs::metadata(&path).expect("the page should be readable").len();
        browser.open(path.to_str().expect("the path should be valid UTF-8"));
        let measured = browser.eval(MEASURE_SCRIPT);
        let number = |column: usize| measured[column].as_u64().unwrap_or_default();
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        let frames: Vec<String> =
            (2..8).map(|column| format!("{:6.1}", number(column) as f64 / 10.0)).collect();
        println!(
            "{name:<22} {:>7} {:>6.2} {:>8}  {}   {}",
            number(0),
            bytes as f64 / 1e6,
            number(1),
            frames[..3].concat(),
            frames[3..].concat()
        );
    }
}
