//! Draws a chart of a run: operations per second and latency over time.

use crate::report::{Report, Slice};
use anyhow::Context;
use plotters::coord::Shift;
use plotters::drawing::DrawingAreaErrorKind;
use plotters::prelude::{
    ChartBuilder, Color, DrawingArea, IntoDrawingArea, LineSeries, PathElement, RGBColor,
    SVGBackend, SeriesLabelPosition, WHITE,
};
use std::io;

const BLUE: RGBColor = RGBColor(0x1f, 0x77, 0xb4);
const ORANGE: RGBColor = RGBColor(0xe6, 0x7e, 0x22);
const RED: RGBColor = RGBColor(0xc0, 0x39, 0x2b);

const WIDTH: u32 = 900;
/// The height of each of the two charts.
const CHART_HEIGHT: u32 = 280;

/// One line of a chart.
struct DataSeries {
    name: &'static str,
    colour: RGBColor,
    value_of: fn(&Slice) -> f64,
}

const RATE_SERIES: [DataSeries; 2] = [
    DataSeries { name: "done", colour: BLUE, value_of: Slice::per_second },
    DataSeries { name: "failed", colour: RED, value_of: failures_per_second },
];

const LATENCY_SERIES: [DataSeries; 3] = [
    DataSeries { name: "99%", colour: RED, value_of: |slice| slice.latency.p99_ms },
    DataSeries { name: "95%", colour: ORANGE, value_of: |slice| slice.latency.p95_ms },
    DataSeries { name: "median", colour: BLUE, value_of: |slice| slice.latency.p50_ms },
];

/// Draws the run as SVG, with operations per second above and latency below.
///
/// # Errors
/// Returns an error if drawing fails, which is a bug in this program.
pub fn draw(report: &Report) -> anyhow::Result<String> {
    let mut svg = String::new();
    draw_charts(&mut svg, report).context("cannot draw the chart")?;
    Ok(svg)
}

fn draw_charts(svg: &mut String, report: &Report) -> Result<(), DrawingAreaErrorKind<io::Error>> {
    let area = SVGBackend::with_string(svg, (WIDTH, 2 * CHART_HEIGHT)).into_drawing_area();
    area.fill(&WHITE)?;

    let (upper_area, lower_area) = area.split_vertically(CHART_HEIGHT);
    let title =
        format!("operations per second, {} clients, {}", report.asked.clients, report.asked.mix);
    draw_chart(&upper_area, &title, &report.slices, &RATE_SERIES)?;
    draw_chart(&lower_area, "latency in milliseconds", &report.slices, &LATENCY_SERIES)?;
    area.present()
}

fn failures_per_second(slice: &Slice) -> f64 {
    slice.failed as f64 / slice.seconds.max(1e-9)
}

/// Formats a number without trailing zeros.
fn label(number: &f64) -> String {
    format!("{number:.3}").trim_end_matches('0').trim_end_matches('.').to_owned()
}

fn draw_chart(
    area: &DrawingArea<SVGBackend<'_>, Shift>,
    title: &str,
    slices: &[Slice],
    lines: &[DataSeries],
) -> Result<(), DrawingAreaErrorKind<io::Error>> {
    // Draw the axes, with some space above the highest value.
    let max_value =
        lines.iter().flat_map(|line| slices.iter().map(line.value_of)).fold(0.0, f64::max);
    let width = slices.iter().map(|slice| slice.from + slice.seconds).fold(1.0, f64::max);
    let mut chart = ChartBuilder::on(area)
        .caption(title, ("sans-serif", 17))
        .margin(12)
        .x_label_area_size(30)
        .y_label_area_size(70)
        .build_cartesian_2d(0.0..width, 0.0..(max_value * 1.1).max(1e-3))?;
    let mut mesh = chart.configure_mesh();
    mesh.x_label_formatter(&label).y_label_formatter(&label);
    mesh.light_line_style(WHITE).x_desc("seconds").draw()?;

    for &DataSeries { name, colour, value_of } in lines {
        // Each value covers a whole second, so draw a step chart instead of interpolating.
        let steps = slices.iter().flat_map(|slice| {
            [(slice.from, value_of(slice)), (slice.from + slice.seconds, value_of(slice))]
        });
        chart
            .draw_series(LineSeries::new(steps, colour.stroke_width(2)))?
            .label(name)
            .legend(move |(x, y)| PathElement::new([(x, y), (x + 18, y)], colour.stroke_width(2)));
    }

    chart
        .configure_series_labels()
        .position(SeriesLabelPosition::LowerRight)
        .background_style(WHITE.mix(0.8))
        .draw()
}
