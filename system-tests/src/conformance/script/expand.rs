//! Expands a test case line into steps, resolving `%name` constants, `(a|b)` alternatives, version ranges and
//! macros.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom as _;

use super::source::{BlockKind, Line};
use super::{Library, Step, identifier};
use crate::protocol::notation;

/// The maximum nesting depth of macros and constants, which catches recursive definitions.
const MAX_DEPTH: usize = 16;
/// The maximum number of variants that the `(a|b)` groups on one line may expand to.
const MAX_COMBINATIONS: usize = 10_000;

/// The parameter values of a test case or macro, by parameter name.
pub(super) type Bindings = BTreeMap<String, String>;

pub(super) struct Expander<'a> {
    pub(super) library: &'a Library,
    /// If set, picks one random value from each `(a|b)` group. Otherwise every combination is expanded.
    pub(super) random: Option<&'a mut Xoshiro256PlusPlus>,
}

impl Expander<'_> {
    pub(super) fn steps(&mut self, line: &Line, bindings: &Bindings) -> anyhow::Result<Vec<Step>> {
        let mut steps = self.expand(&line.text, bindings, 0).context(line.origin.clone())?;
        steps.iter_mut().for_each(|step| step.origin.clone_from(&line.origin));
        Ok(steps)
    }

    fn expand(&mut self, text: &str, bindings: &Bindings, depth: usize) -> anyhow::Result<Vec<Step>> {
        ensure!(depth < MAX_DEPTH, "definitions are nested more than {MAX_DEPTH} deep");
        let mut steps = Vec::new();
        for (text, choices) in self.texts(text, bindings)? {
            for mut step in self.expand_words(&notation::words(&text), depth)? {
                step.choices.splice(..0, choices.clone());
                steps.push(step);
            }
        }
        Ok(steps)
    }

    fn expand_words(&mut self, words: &[&str], depth: usize) -> anyhow::Result<Vec<Step>> {
        if let ["on", connection, rest @ ..] = words
            && rest.first().is_some_and(|name| self.library.find(BlockKind::Define, name).is_some())
        {
            let steps = self.expand_words(rest, depth)?;
            return Ok(steps.into_iter().map(|step| step.on(connection)).collect());
        }

        let (name, arguments) = words.split_first().context("the step is empty")?;
        let Some(definition) = self.library.find(BlockKind::Define, name) else {
            return Ok(self.choose(Step::parse(words)?));
        };
        // Bind the macro's parameters to the arguments. A parameter may have a default, as in `COUNT=1`, and the last
        // parameter takes all remaining arguments.
        let parameters = notation::words(&definition.arguments);
        let mut bindings = Bindings::new();
        for (index, parameter) in parameters.iter().enumerate() {
            let (name, default) = parameter.split_once('=').unwrap_or((parameter, ""));
            let end = if index + 1 == parameters.len() { arguments.len() } else { index + 1 };
            let given = arguments.get(index..end).filter(|given| !given.is_empty());
            bindings.insert(name.into(), given.map_or_else(|| default.into(), |given| given.join(" ")));
        }
        let mut steps = Vec::new();
        for line in &definition.lines {
            steps.extend(self.expand(&line.text, &bindings, depth + 1).context(line.origin.clone())?);
        }
        Ok(steps)
    }

    /// Expands the `(a|b)` groups in `text`. Returns each resulting text together with the alternatives chosen for
    /// it.
    pub(super) fn texts(
        &mut self,
        text: &str,
        bindings: &Bindings,
    ) -> anyhow::Result<Vec<(String, Vec<String>)>> {
        let mut pending = vec![(self.substitute(text, bindings, 0)?, Vec::new())];
        let mut texts = Vec::new();
        while let Some((text, choices)) = pending.pop() {
            let Some((before, inner, after)) = first_group(&text)? else {
                ensure!(texts.len() < MAX_COMBINATIONS, "more than {MAX_COMBINATIONS} combinations");
                texts.push((text, choices));
                continue;
            };
            for choice in self.choose(alternatives(inner)).into_iter().rev() {
                let label = Some(choice.clone()).filter(|choice| !choice.contains('(') && !choice.is_empty());
                pending.push((
                    format!("{before}{choice}{after}"),
                    choices.iter().cloned().chain(label).collect(),
                ));
            }
        }
        Ok(texts)
    }

    fn substitute(&self, text: &str, bindings: &Bindings, depth: usize) -> anyhow::Result<String> {
        ensure!(depth < MAX_DEPTH, "`let` is nested more than {MAX_DEPTH} deep");
        let mut pieces = text.split('%');
        let mut result = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let name = identifier(piece);
            let constant = || self.library.find(BlockKind::Let, name).map(|block| &block.arguments);
            let value =
                bindings.get(name).or_else(constant).with_context(|| format!("%{name} is not defined"))?;
            result += &self.substitute(value, &Bindings::new(), depth + 1)?;
            result += piece.strip_prefix(name).unwrap_or_default();
        }
        Ok(result)
    }

    fn choose<T: Clone>(&mut self, all: Vec<T>) -> Vec<T> {
        match &mut self.random {
            Some(random) => all.choose(random).cloned().into_iter().collect(),
            None => all,
        }
    }
}

/// The text before, within and after the first pair of parentheses.
fn first_group(text: &str) -> anyhow::Result<Option<(&str, &str, &str)>> {
    let mut characters = notation::depths(text).filter(|(.., depth)| depth.is_some());
    let Some((open, _, outside)) = characters.find(|(_, character, _)| *character == '(') else {
        return Ok(None);
    };
    let close = characters.find(|(_, character, depth)| *character == ')' && *depth == outside);
    let (close, ..) = close.context("a `(` is not closed, or the brackets within it are unbalanced")?;
    Ok(text
        .get(..open)
        .zip(text.get(open + 1..close))
        .zip(text.get(close + 1..))
        .map(|((a, b), c)| (a, b, c)))
}

/// Splits `a|b|c` into its alternatives, or expands `0..9` to an inclusive range of integers.
fn alternatives(group: &str) -> Vec<String> {
    let bounds = |(first, last): (&str, &str)| first.parse::<i16>().ok().zip(last.parse().ok());
    match group.split_once("..").and_then(bounds) {
        Some((first, last)) => (first..=last).map(|number| number.to_string()).collect(),
        None => notation::split(group, '|').into_iter().map(|choice| choice.trim().to_owned()).collect(),
    }
}
