//! A chart of a run: successful and unsuccessful operations per half second, their latency, and the
//! faults.

use crate::fault::Kind;
use crate::report::Report;
use anyhow::{Context, Result};
use plotters::coord::Shift;
use plotters::drawing::DrawingAreaErrorKind;
use plotters::prelude::{
    ChartBuilder, Color, DrawingArea, IntoDrawingArea, IntoFont, LineSeries, RGBColor, Rectangle,
    SVGBackend, Text, WHITE,
};
use std::io;

const BLUE: RGBColor = RGBColor(0x1f, 0x77, 0xb4);
const RED: RGBColor = RGBColor(0xc0, 0x39, 0x2b);
const GREY: RGBColor = RGBColor(0x55, 0x55, 0x55);
const WIDTH: u32 = 1100;
/// Maximum number of time slots.
const MAX_COLUMNS: usize = 400;

/// Returns the colour of a fault's band, which depends on what it affects.
fn colour(kind: Kind) -> RGBColor {
    match kind {
        Kind::Kill | Kind::Vanish | Kind::Clock | Kind::Rolling => RGBColor(0xd6, 0x45, 0x41),
        Kind::Members => RGBColor(0x5d, 0x6d, 0x7e),
        Kind::Pause => RGBColor(0xe6, 0x9f, 0x00),
        Kind::Cut | Kind::OneWay => RGBColor(0x8e, 0x44, 0xad),
        Kind::Delay | Kind::Loss | Kind::SlowLine => RGBColor(0x2e, 0x86, 0xc1),
        Kind::SlowDisk
        | Kind::FullDisk
        | Kind::LostDisk
        | Kind::CopiedFolder
        | Kind::OutdatedCopy
        | Kind::DamagedSnapshot
        | Kind::LostMajority => RGBColor(0x1e, 0x84, 0x49),
    }
}

/// The measurements for each time slot.
struct Columns {
    seconds: f64,
    succeeded: Vec<u32>,
    failed: Vec<u32>,
    /// The highest latency among the operations that ended in each slot, in milliseconds.
    max_latency_ms: Vec<f64>,
}

impl Columns {
    fn new(report: &Report) -> Columns {
        let end = report.timings.iter().map(|(_, to, _)| *to).max().unwrap_or(0) as f64 / 1e9;
        let seconds = (end / MAX_COLUMNS as f64).max(0.5);
        let count = (end / seconds) as usize + 1;
        let mut columns = Columns {
            seconds,
            succeeded: vec![0; count],
            failed: vec![0; count],
            max_latency_ms: vec![0.0; count],
        };
        for (from, to, succeeded) in &report.timings {
            let column = (*to as f64 / 1e9 / seconds) as usize;
            *if *succeeded {
                &mut columns.succeeded[column]
            } else {
                &mut columns.failed[column]
            } += 1;
            columns.max_latency_ms[column] =
                columns.max_latency_ms[column].max((to - from) as f64 / 1e6);
        }
        columns
    }

    fn per_second(&self, counts: &[u32]) -> Vec<f64> {
        counts.iter().map(|count| f64::from(*count) / self.seconds).collect()
    }
}

type DrawResult = Result<(), DrawingAreaErrorKind<io::Error>>;

/// Draws a run as SVG.
///
/// # Errors
/// Returns an error if the chart cannot be drawn, which is a bug in this program.
pub fn draw(report: &Report, title: &str) -> Result<String> {
    let columns = Columns::new(report);
    let mut svg = String::new();
    let area = SVGBackend::with_string(&mut svg, (WIDTH, 640)).into_drawing_area();
    let result = area.fill(&WHITE).and_then(|()| {
        let (upper_area, lower_area) = area.split_vertically(340);
        let succeeded = columns.per_second(&columns.succeeded);
        let failed = columns.per_second(&columns.failed);
        let counts = [(BLUE, &succeeded), (RED, &failed)];
        chart(
            &upper_area,
            &format!("operations per second (blue: with a result, red: without); {title}"),
            report,
            &columns,
            &counts,
            true,
        )?;
        let latencies = [(BLUE, &columns.max_latency_ms)];
        chart(&lower_area, "maximum latency in milliseconds", report, &columns, &latencies, false)?;
        area.present()
    });
    drop(area);
    result.context("cannot draw the chart")?;
    Ok(svg)
}

fn chart(
    area: &DrawingArea<SVGBackend<'_>, Shift>,
    title: &str,
    report: &Report,
    columns: &Columns,
    lines: &[(RGBColor, &Vec<f64>)],
    show_labels: bool,
) -> DrawResult {
    let max_value =
        lines.iter().flat_map(|(_, heights)| heights.iter().copied()).fold(1.0, f64::max);
    let width = columns.seconds * columns.succeeded.len() as f64;
    // Leave room for the fault labels above the lines.
    let y_max = if show_labels { max_value * 1.5 } else { max_value * 1.1 };
    let mut chart = ChartBuilder::on(area)
        .caption(title, ("sans-serif", 17))
        .margin(12)
        .x_label_area_size(30)
        .y_label_area_size(70)
        .build_cartesian_2d(0.0..width, 0.0..y_max)?;
    for fault in &report.faults {
        let from = fault.from.as_secs_f64();
        let to = fault.to.as_secs_f64();
        let band = colour(fault.kind).mix(0.18).filled();
        chart.draw_series([Rectangle::new([(from, 0.0), (to.min(width), y_max)], band)])?;
    }
    chart.configure_mesh().light_line_style(WHITE.mix(0.0)).x_desc("seconds").draw()?;
    for (colour, heights) in lines {
        // A value applies to its whole slot, so the line has steps.
        let steps = (0..).zip(heights.iter()).flat_map(|(index, height)| {
            let from = f64::from(index) * columns.seconds;
            [(from, *height), (from + columns.seconds, *height)]
        });
        chart.draw_series(LineSeries::new(steps, colour.stroke_width(2)))?;
    }
    // Any more labels would be unreadable.
    if show_labels && report.faults.len() <= 60 {
        for (index, fault) in report.faults.iter().enumerate() {
            let height = y_max * (0.98 - 0.045 * (index % 7) as f64);
            let style = ("sans-serif", 12).into_font().color(&GREY);
            chart.draw_series([Text::new(
                fault.text.clone(),
                (fault.from.as_secs_f64(), height),
                style,
            )])?;
        }
    }
    Ok(())
}
