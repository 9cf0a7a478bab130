//! Draws an SVG chart of the performance ratio between the first two benchmarked brokers, on a logarithmic axis.

use maud::{Markup, html};

use super::summary::{Comparison, Stored, label, rounded, size_label};

const WIDTH: f64 = 860.0;
const TOP: f64 = 70.0;
/// The left end and the width of the axis.
const AXIS_X: f64 = 320.0;
const AXIS_WIDTH: f64 = 480.0;
const BAR: f64 = 11.0;
const COLORS: [&str; 3] = ["#1f6feb", "#d97706", "#16a34a"];

/// Whether a higher value of this metric is better. `None` if the metric is not charted, such as CPU time.
fn is_more_better(name: &str) -> Option<bool> {
    if name.ends_with("/s") {
        Some(true)
    } else {
        ["p99, ms", "beside them, ms", "served, s", "peak resident, MiB"]
            .iter()
            .any(|end| name.ends_with(end))
            .then_some(false)
    }
}

/// A logarithmic axis that runs from `2^first` to `2^last`.
struct Axis {
    first: i32,
    last: i32,
}

impl Axis {
    fn covering(ratios: impl Iterator<Item = f64>) -> Self {
        ratios.map(f64::log2).fold(Self { first: -1, last: 1 }, |axis, exponent| Self {
            first: axis.first.min(exponent.floor() as i32),
            last: axis.last.max(exponent.ceil() as i32),
        })
    }

    fn x(&self, ratio: f64) -> f64 {
        let fraction = (ratio.log2() - f64::from(self.first)) / f64::from(self.last - self.first);
        (AXIS_X + fraction * AXIS_WIDTH).round()
    }

    fn ticks(&self) -> impl Iterator<Item = f64> {
        (self.first..=self.last).map(|exponent| 2_f64.powi(exponent))
    }
}

pub(crate) fn chart(figures: &[Stored]) -> String {
    let comparison = Comparison::new(figures);
    let other = comparison.others.first().copied().unwrap_or_default();
    let names = comparison.names.iter().filter_map(|name| Some((*name, is_more_better(name)?)));
    let names: Vec<_> = names.collect();

    let times_better = |&(name, is_more_better): &(&str, bool), nodes: &Option<u8>| {
        let (own, other) = comparison.pair(name, *nodes, other)?;
        // Skip zero, infinite and NaN ratios, which a logarithmic axis cannot show.
        Some(if is_more_better { own / other } else { other / own }).filter(|ratio| ratio.is_normal())
    };
    let ratios =
        names.iter().flat_map(|figure| comparison.sizes.iter().map(|nodes| times_better(figure, nodes)));
    let axis = Axis::covering(ratios.flatten());

    let line = BAR * comparison.sizes.len() as f64 + 8.0;
    let height = TOP + line * names.len() as f64 + 8.0;
    let title = format!("{} against {other}: times better, on a logarithmic axis", comparison.first);
    let series = || comparison.sizes.iter().zip(COLORS.iter().cycle()).enumerate();

    let svg = html! {
        svg xmlns="http://www.w3.org/2000/svg" viewBox=(format!("0 0 {WIDTH} {height}")) width=(WIDTH)
            font-family="sans-serif" font-size="12" fill="#1f2328" role="img" {
            title { (title) }
            rect width="100%" height="100%" fill="#fff" {}
            text x="12" y="22" font-size="15" font-weight="bold" { (title) }
            @for (place, (nodes, color)) in series() {
                rect x=(12 + 90 * place) y="40" width=(BAR) height=(BAR) fill=(color) {}
                text x=(28 + 90 * place) y="50" { (size_label(*nodes)) }
            }
            @for ratio in axis.ticks() {
                path d=(format!("M{} {} V{height}", axis.x(ratio), TOP - 6.0)) stroke=(if ratio == 1.0 { "#1f2328" } else { "#d0d7de" }) {}
                text x=(axis.x(ratio)) y=(TOP - 12.0) text-anchor="middle" { (ratio) "×" }
            }
            @for (row, figure) in names.iter().enumerate() {
                @let top = TOP + line * row as f64;
                text x=(AXIS_X - 10.0) y=(top + line / 2.0) text-anchor="end" { (label(figure.0)) }
                @for (place, (nodes, color)) in series() {
                    @if let Some(ratio) = times_better(figure, nodes) {
                        (bar(&axis, ratio, top + BAR * place as f64, color))
                    }
                }
            }
        }
    };
    svg.into_string() + "\n"
}

fn bar(axis: &Axis, ratio: f64, y: f64, color: &str) -> Markup {
    let from = axis.x(ratio).min(axis.x(1.0));
    let to = axis.x(ratio).max(axis.x(1.0));
    html! {
        rect x=(from) y=(y) width=(to - from) height=(BAR - 1.0) fill=(color) {}
        text x=(to + 4.0) y=(y + BAR - 2.0) font-size="10" { (rounded(ratio)) }
    }
}

#[cfg(test)]
mod tests {
    use super::super::summary::tests::stored;
    use super::*;

    #[test]
    fn more_throughput_and_less_latency_both_point_right() {
        let figures =
            [("a", "x, MiB/s", 8.0), ("b", "x, MiB/s", 2.0), ("a", "p99, ms", 4.0), ("b", "p99, ms", 2.0)];
        let svg = chart(&figures.map(|(target, name, median)| stored(target, name, median, 1)));
        assert!(svg.contains(r#"<rect x="480" y="70" width="320""#), "{svg}");
        assert!(svg.contains(r#"<rect x="320" y="89" width="160""#), "{svg}");
    }

    #[test]
    fn the_axis_covers_every_ratio() {
        let figures = [
            ("a", "x/s", 512.0),
            ("b", "x/s", 1.0),
            ("a", "y/s", 1.0),
            ("b", "y/s", 8.0),
            ("a", "z/s", 1.0),
            ("b", "z/s", 0.0),
        ];
        let svg = chart(&figures.map(|(target, name, median)| stored(target, name, median, 1)));
        assert!(svg.contains(r#"<rect x="440" y="70" width="360""#), "{svg}");
        assert!(svg.contains(r#"<rect x="320" y="89" width="120""#), "{svg}");
    }
}
