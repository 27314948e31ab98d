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

/// A data series: its name, its colour, and a function that returns its value for a slice.
type DataSeries = (&'static str, RGBColor, fn(&Slice) -> f64);

/// Draws the run as SVG, with operations per second above and latency below.
///
/// # Errors
/// Returns an error if drawing fails, which is a bug in this program.
pub fn draw(report: &Report) -> anyhow::Result<String> {
    let mut svg = String::new();
    let area = SVGBackend::with_string(&mut svg, (900, 560)).into_drawing_area();
    let result = area.fill(&WHITE).and_then(|()| {
        let (upper_area, lower_area) = area.split_vertically(280);
        let title = format!(
            "operations per second, {} clients, {}",
            report.asked.clients, report.asked.mix
        );
        draw_chart(
            &upper_area,
            &title,
            &report.slices,
            &[("done", BLUE, Slice::per_second), ("failed", RED, failure_count)],
        )?;
        let latency_series: [DataSeries; 3] = [
            ("99%", RED, |slice| slice.latency.p99_ms),
            ("95%", ORANGE, |slice| slice.latency.p95_ms),
            ("median", BLUE, |slice| slice.latency.p50_ms),
        ];
        draw_chart(&lower_area, "latency in milliseconds", &report.slices, &latency_series)?;
        area.present()
    });
    drop(area);
    result.context("cannot draw the chart")?;
    Ok(svg)
}

fn failure_count(slice: &Slice) -> f64 {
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
    let max_value =
        lines.iter().flat_map(|(_, _, value_of)| slices.iter().map(value_of)).fold(0.0, f64::max);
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
    for (name, colour, value_of) in lines {
        // Each value covers a whole second, so draw a step chart instead of interpolating.
        let steps = slices.iter().flat_map(|slice| {
            [(slice.from, value_of(slice)), (slice.from + slice.seconds, value_of(slice))]
        });
        let colour = *colour;
        chart
            .draw_series(LineSeries::new(steps, colour.stroke_width(2)))?
            .label(*name)
            .legend(move |(x, y)| PathElement::new([(x, y), (x + 18, y)], colour.stroke_width(2)));
    }
    chart
        .configure_series_labels()
        .position(SeriesLabelPosition::LowerRight)
        .background_style(WHITE.mix(0.8))
        .draw()
}
