//! The bars, plots and legends of the timeline. Labels are HTML, because SVG text would be distorted when the SVG
//! is stretched to the page width.

use std::fmt::Write as _;

use maud::{Markup, html};

use super::axis::Axis;

/// The horizontal resolution of a plot. Curves are downsampled to at most two points per column.
const COLUMNS: f64 = 500.0;

/// A point on a plot: the time in seconds, and the height as a fraction from 0 to 1.
pub(super) type Point = (f64, f64);

/// A legend entry: a bar's CSS class and its label.
pub(super) type Key = (&'static str, String);

/// Renders timeline rows under a heading and a legend. Duplicate legend entries are shown once.
pub(super) fn group(title: &str, keys: impl IntoIterator<Item = Key>, rows: &Markup) -> Markup {
    let mut distinct = Vec::new();
    for key in keys {
        if !distinct.contains(&key) {
            distinct.push(key);
        }
    }
    html! {
        div.group {
            h4 { (title) }
            ul.legend aria-label="Legend" {
                @for (class, meaning) in distinct { li { i.(class) {} (meaning) } }
            }
        }
        (rows)
    }
}

/// A row of bars.
pub(super) fn lane(label: &Markup, bars: &Markup) -> Markup {
    html! { div.row.lane { div.label { (label) } div.track { (bars) } } }
}

/// Renders a bar labelled with as much of `text` as fits. The tooltip shows the full text and the start and end
/// times.
pub(super) fn bar(axis: Axis, class: &str, from_s: f64, to_s: f64, text: &str) -> Markup {
    let left = axis.percent(from_s);
    let width = (axis.percent(to_s) - left).max(0.0);
    let times =
        if to_s > from_s { format!("{from_s:.1} to {to_s:.1} s") } else { format!("at {from_s:.1} s") };
    html! {
        span.bar.(class) style=(format!("left:{left:.2}%;width:{width:.2}%")) title=(format!("{text}: {times}")) {
            span { (text) }
        }
    }
}

/// Renders a plot whose vertical scale is labelled with `top` and `bottom`. Coordinates in `shapes` are percentages
/// of the plot's size.
pub(super) fn plot(description: &str, top: &str, bottom: &str, shapes: &Markup) -> Markup {
    html! {
        div.plot {
            svg viewBox="0 0 100 100" preserveAspectRatio="none" role="img" aria-label=(description) { (shapes) }
            span.scale.top { (top) }
            span.scale.bottom { (bottom) }
        }
    }
}

/// The SVG path through the points.
pub(super) fn curve(axis: Axis, points: &[Point]) -> String {
    let mut path = String::new();
    for (at_s, height) in thin_out(axis, points) {
        let command = if path.is_empty() { 'M' } else { 'L' };
        let _ =
            write!(path, "{command}{:.2},{:.0}", axis.percent(at_s), 100.0 * (1.0 - height.clamp(0.0, 1.0)));
    }
    path
}

/// The SVG path of the area below the points.
pub(super) fn area(axis: Axis, points: &[Point]) -> String {
    let Some((first_s, _)) = points.first() else { return String::new() };
    format!("{}V100H{:.2}Z", curve(axis, points), axis.percent(*first_s))
}

/// Downsamples a curve to keep the report of a long run small. The lowest and highest point in each plot column are
/// kept, so that peaks stay visible.
fn thin_out(axis: Axis, points: &[Point]) -> Vec<Point> {
    let column = |point: &Point| (axis.percent(point.0) / 100.0 * COLUMNS).floor();
    let mut kept: Vec<Point> = Vec::new();
    for points in points.chunk_by(|first, second| column(first) == column(second)) {
        let lowest = points.iter().enumerate().min_by(|first, second| first.1.1.total_cmp(&second.1.1));
        let highest = points.iter().enumerate().max_by(|first, second| first.1.1.total_cmp(&second.1.1));
        let mut extremes: Vec<_> = lowest.into_iter().chain(highest).collect();
        extremes.sort_by_key(|(index, _)| *index);
        extremes.dedup_by_key(|(index, _)| *index);

        for (_, point) in extremes {
            match kept.as_mut_slice() {
                [.., before, last] if before.1 == point.1 && last.1 == point.1 => *last = *point,
                _ => kept.push(*point),
            }
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_series_keeps_its_peak_in_few_points() {
        let height = |index| if index == 54_321 { 1.0 } else { f64::from(index % 7) / 100.0 };
        let points: Vec<_> = (0..100_000).map(|index| (f64::from(index), height(index))).collect();

        let kept = thin_out(Axis::new(100_000.0), &points);

        assert!(kept.len() <= 1000 && kept.contains(&(54_321.0, 1.0)));
    }

    #[test]
    fn a_level_stretch_is_one_segment() {
        let points = [(0.0, 0.5), (1.0, 0.5), (2.0, 0.5), (5.0, 0.5), (5.0, 1.0)];

        assert_eq!(area(Axis::new(10.0), &points), "M0.00,50L50.00,50L50.00,0V100H0.00Z");
    }
}
