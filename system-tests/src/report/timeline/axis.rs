//! The time axis that all rows of a scenario share.

use maud::{Markup, html};

/// The maximum number of tick intervals, chosen so that the labels fit on a phone screen.
const INTERVALS_MAX: u32 = 8;
/// Ticks beyond this percentage of the axis get no label, because it would not fit.
const LABEL_PERCENT_MAX: f64 = 92.0;

#[derive(Clone, Copy, Debug)]
pub(super) struct Axis {
    pub(super) duration_s: f64,
    tick_s: f64,
}

impl Axis {
    pub(super) fn new(duration_s: f64) -> Self {
        let duration_s = duration_s.max(1.0);
        Self { duration_s, tick_s: round_up(duration_s / f64::from(INTERVALS_MAX)) }
    }

    /// The position of `at_s` on the time axis, in percent.
    pub(super) fn percent(self, at_s: f64) -> f64 {
        (at_s / self.duration_s * 100.0).clamp(0.0, 100.0)
    }

    pub(super) fn tick_percent(self) -> f64 {
        self.percent(self.tick_s)
    }

    /// Converts `(time, value)` changes into `(start, end, value)` intervals. Each value lasts until the next change,
    /// and the last value lasts until the end of the scenario.
    pub(super) fn intervals<T>(self, changes: &[(f64, T)]) -> impl Iterator<Item = (f64, f64, &T)> {
        let ends = changes.iter().skip(1).map(|(at_s, _)| *at_s).chain([self.duration_s]);
        changes.iter().zip(ends).map(|((from_s, value), to_s)| (*from_s, to_s, value))
    }

    pub(super) fn ruler(self) -> Markup {
        let decimals = usize::from(self.tick_s < 1.0);
        let ticks = (0..=INTERVALS_MAX).map(|index| f64::from(index) * self.tick_s);
        html! {
            div.row.axis {
                div.label { "Time since the start" }
                div.track {
                    @for at_s in ticks.filter(|at_s| self.percent(*at_s) <= LABEL_PERCENT_MAX) {
                        span style=(format!("left:{:.2}%", self.percent(at_s))) { (format!("{at_s:.decimals$} s")) }
                    }
                }
            }
        }
    }
}

/// Rounds `value` up to the nearest number that is 1, 2 or 5 times a power of ten.
pub(super) fn round_up(value: f64) -> f64 {
    let power = 10_f64.powf(value.log10().floor());
    [1.0, 2.0, 5.0]
        .map(|factor| factor * power)
        .into_iter()
        .find(|round| *round >= value)
        .unwrap_or(10.0 * power)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_round_numbers() {
        let ticks = [0.0, 7.9, 8.1, 21.0, 107.0, 3600.0].map(|duration_s| Axis::new(duration_s).tick_s);

        assert_eq!(ticks, [0.2, 1.0, 2.0, 5.0, 20.0, 500.0]);
    }
}
