//! Renders the figures as bar charts in a self-contained HTML page.

use maud::{Markup, html};

use super::Figure;
use super::figure::names;
use crate::report::document;

/// The width of a bar's SVG viewBox, which is scaled to the page.
const WIDTH: f64 = 1000.0;
const BAR_HEIGHT: f64 = 18.0;

/// Renders the benchmark results as a complete HTML page.
#[must_use]
pub fn page(figures: &[Figure]) -> String {
    let body = html! {
        h1 { "Side by side" }
        p { "A bar ends at the median; the line through it goes from the lowest round to the highest." }
        @for name in names(figures) {
            (bars(name, &figures.iter().filter(|figure| figure.name == name).collect::<Vec<_>>()))
        }
    };
    document("Brokers side by side", &body)
}

fn bars(name: &str, figures: &[&Figure]) -> Markup {
    let highest = figures.iter().map(|figure| figure.highest).fold(f64::MIN_POSITIVE, f64::max);
    let x = |value: f64| format!("{:.1}", value / highest * WIDTH);
    html! {
        figure {
            figcaption { b { (name) } }
            @for (number, figure) in (1..).zip(figures) {
                span.quiet { (figure.target) " " (format!("{:.2}", figure.median)) " " }
                svg viewBox=(format!("0 0 {WIDTH} {BAR_HEIGHT}")) style=(format!("height:{BAR_HEIGHT}px")) preserveAspectRatio="none" role="img" aria-label=(figure.target) {
                    rect.(format!("node{number}")) x="0" y="3" width=(x(figure.median)) height=(BAR_HEIGHT - 6.0) {}
                    path d=(format!("M{} 9 H{}", x(figure.lowest), x(figure.highest))) {}
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bar_length_is_proportional_to_the_median() {
        let figure = |target: &str, median| Figure {
            target: target.into(),
            name: "speed",
            median,
            lowest: median / 2.0,
            highest: median * 2.0,
        };
        let page = page(&[figure("slow", 10.0), figure("fast", 50.0)]);
        assert!(page.contains(r#"width="100.0""#) && page.contains(r#"width="500.0""#), "{page}");
    }
}
