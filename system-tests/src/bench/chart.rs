//! An SVG chart of how many times better the first target is than the second, on a logarithmic axis.

use maud::{Markup, html};

use super::summary::{Comparison, Stored, label, rounded, size_label};

const WIDTH: f64 = 860.0;
const TOP: f64 = 70.0;
/// The position of the ratio 1, and the width of a factor of 2.
const PARITY_X: f64 = 400.0;
const OCTAVE: f64 = 80.0;
/// Bars are clamped to this range of ratios. Their labels show the real value.
const RANGE: (f64, f64) = (0.5, 32.0);
const BAR: f64 = 11.0;
const COLORS: [&str; 3] = ["#1f6feb", "#d97706", "#16a34a"];

/// Whether a figure is drawn, and if so whether more is better. CPU time is left to the table.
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

fn x(ratio: f64) -> f64 {
    (PARITY_X + ratio.clamp(RANGE.0, RANGE.1).log2() * OCTAVE).round()
}

pub(crate) fn chart(figures: &[Stored]) -> String {
    let comparison = Comparison::new(figures);
    let other = comparison.others.first().copied().unwrap_or_default();
    let names = comparison.names.iter().filter_map(|name| Some((*name, is_more_better(name)?)));
    let names: Vec<_> = names.collect();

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
            @for ratio in [0.5, 1.0, 2.0, 4.0, 8.0, 16.0, 32.0] {
                path d=(format!("M{} {} V{height}", x(ratio), TOP - 6.0)) stroke=(if ratio == 1.0 { "#1f2328" } else { "#d0d7de" }) {}
                text x=(x(ratio)) y=(TOP - 12.0) text-anchor="middle" { (ratio) "×" }
            }
            @for (row, (name, is_more_better)) in names.iter().enumerate() {
                @let top = TOP + line * row as f64;
                text x=(x(RANGE.0) - 10.0) y=(top + line / 2.0) text-anchor="end" { (label(name)) }
                @for (place, (nodes, color)) in series() {
                    @if let Some((own, other)) = comparison.pair(name, *nodes, other) {
                        (bar(if *is_more_better { own / other } else { other / own }, top + BAR * place as f64, color))
                    }
                }
            }
        }
    };
    svg.into_string() + "\n"
}

fn bar(ratio: f64, y: f64, color: &str) -> Markup {
    let from = x(ratio).min(PARITY_X);
    let to = x(ratio).max(PARITY_X);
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
        assert!(svg.contains(r#"<rect x="400" y="70" width="160""#), "{svg}");
        assert!(svg.contains(r#"<rect x="320" y="89" width="80""#), "{svg}");
    }
}
