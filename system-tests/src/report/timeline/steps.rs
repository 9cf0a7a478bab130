//! The steps of a scenario.

use maud::{Markup, html};

use super::Timeline;
use super::shapes::{bar, lane};
use crate::report::record::Step;

impl Timeline<'_> {
    /// All steps in one row.
    pub(super) fn step_lane(&self) -> Markup {
        let bars = html! {
            @for (number, step) in (1..).zip(&self.record.steps) { (self.step_bar(step, &format!("{number} {}", step.name))) }
        };
        lane(&html! { b { "Steps" } }, &bars)
    }

    /// Renders one timeline row per step, so that the names of brief steps are readable too.
    pub(super) fn step_rows(&self) -> Markup {
        let steps = &self.record.steps;
        html! {
            details.steps open[self.record.verdict.failure().is_some()] {
                summary { (steps.len()) @if steps.len() == 1 { " step" } @else { " steps" } }
                @for (number, step) in (1..).zip(steps) {
                    @let label = html! {
                        span.broken[!step.held] title=(step.name) { (number) " " @if !step.held { "✗ " } (step.name) }
                        small { (format!("{:.1} s", step.to_s - step.from_s)) }
                    };
                    (lane(&label, &self.step_bar(step, &step.name)))
                }
            }
        }
    }

    fn step_bar(&self, step: &Step, text: &str) -> Markup {
        bar(self.axis, if step.held { "step" } else { "failed" }, step.from_s, step.to_s, text)
    }
}
