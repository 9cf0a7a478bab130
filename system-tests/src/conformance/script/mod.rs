//! Loads the conformance test case files and expands them into sequences of steps.

mod expand;
mod generate;
mod mutate;
mod operation;
mod source;
mod step;

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context as _, bail, ensure};

use crate::protocol::notation;
use expand::{Bindings, Expander};
pub(super) use operation::Operation;
use source::{Block, BlockKind};
pub(super) use step::{Action, Listener, Request, Step};

/// The broker setup that a test sequence needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// A standalone broker, shared with concurrently running sequences.
    Shared,
    /// Exclusive use of the standalone broker, because the sequence changes broker-wide state.
    Exclusive,
    /// Exclusive use of a cluster, whose brokers the sequence may pause and stop.
    Cluster,
}

/// One conformance test: steps that run in order, with their own variables and topic and group names.
#[derive(Clone, Debug)]
pub(crate) struct Sequence {
    /// `area/case`, `area/case/parameter`, or `generated/seed`.
    pub(super) name: String,
    pub(super) scope: Scope,
    pub(super) steps: Vec<Step>,
}

impl Sequence {
    pub(super) fn area(&self) -> &str {
        self.name.split('/').next().unwrap_or_default()
    }

    pub(super) fn is_generated(&self) -> bool {
        self.area() == generate::AREA
    }

    /// Whether the sequence's name equals `prefix`, or starts with `prefix` followed by `/`.
    pub(super) fn is_named(&self, prefix: &str) -> bool {
        self.name.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

/// The test cases, generators, macros and constants parsed from all test case files.
#[derive(Debug, Default)]
pub(super) struct Library {
    blocks: Vec<Block>,
}

impl Library {
    pub(super) fn read(files: &[PathBuf]) -> anyhow::Result<Self> {
        let mut library = Self::default();
        for file in files {
            let text =
                std::fs::read_to_string(file).with_context(|| format!("reading {}", file.display()))?;
            library.add(&file.file_name().unwrap_or_default().to_string_lossy(), &text)?;
        }
        Ok(library)
    }

    pub(super) fn add(&mut self, file: &str, text: &str) -> anyhow::Result<()> {
        for block in source::parse(file, text)? {
            if let Some(first) = self.find(block.kind, &block.name) {
                bail!("{}: {} is already defined at {}", block.origin, block.name, first.origin);
            }
            self.blocks.push(block);
        }
        Ok(())
    }

    fn all(&self, kind: BlockKind) -> impl Iterator<Item = &Block> {
        self.blocks.iter().filter(move |block| block.kind == kind)
    }

    fn find(&self, kind: BlockKind, name: &str) -> Option<&Block> {
        self.all(kind).find(|block| block.name == name)
    }

    /// Expands the `case` blocks into sequences. A parameterized case, such as `case join V=(0..9)`, gives one
    /// sequence per value.
    pub(super) fn cases(&self) -> anyhow::Result<Vec<Sequence>> {
        let mut sequences = Vec::new();
        for block in self.all(BlockKind::Case) {
            let mut expander = Expander { library: self, random: None };
            let header = expander.texts(&block.arguments, &Bindings::new()).context(block.origin.clone())?;
            for (arguments, _) in header {
                sequences.push(expand_case(&mut expander, block, &arguments)?);
            }
        }
        Ok(sequences)
    }
}

fn expand_case(expander: &mut Expander<'_>, block: &Block, arguments: &str) -> anyhow::Result<Sequence> {
    let mut sequence = Sequence { name: block.name.clone(), scope: Scope::Shared, steps: Vec::new() };
    let mut bindings = Bindings::new();
    for word in notation::words(arguments) {
        match word.split_once('=') {
            Some((name, value)) => {
                sequence.name = format!("{}/{value}", sequence.name);
                bindings.insert(name.into(), value.into());
            }
            None if word == "exclusive" => sequence.scope = Scope::Exclusive,
            None if word == "cluster" => sequence.scope = Scope::Cluster,
            None => bail!("{}: expected `exclusive`, `cluster` or NAME=(a|b), found `{word}`", block.origin),
        }
    }
    for line in &block.lines {
        sequence.steps.extend(expander.steps(line, &bindings)?);
    }
    check_variables(&sequence.steps)?;
    check_operations(&sequence)?;
    Ok(sequence)
}

fn check_operations(sequence: &Sequence) -> anyhow::Result<()> {
    let operation = sequence.steps.iter().find(|step| matches!(step.action, Action::Operate(_)));
    match operation {
        Some(step) if sequence.scope != Scope::Cluster => {
            bail!("{}: `{step}` needs the word `cluster` after the name of its case", step.origin)
        }
        _ => Ok(()),
    }
}

/// Rejects unknown variables, because a misspelt one would silently leave its field at the default.
fn check_variables(steps: &[Step]) -> anyhow::Result<()> {
    let requests = || steps.iter().filter_map(|step| Some((step, step.request()?)));
    let captured = requests().flat_map(|(_, request)| &request.captures).map(|(name, _)| name.as_str());
    let known: BTreeSet<_> = captured.chain(super::session::PREDEFINED).collect();
    for (step, request) in requests() {
        for after in notation::print(&request.fields).split('$').skip(1) {
            let name = identifier(after);
            ensure!(known.contains(name), "{}: no step of this case captures ${name}", step.origin);
        }
    }
    Ok(())
}

/// The letters, digits and underscores at the start of `text`.
pub(super) fn identifier(text: &str) -> &str {
    text.split(|character: char| !character.is_ascii_alphanumeric() && character != '_')
        .next()
        .unwrap_or(text)
}
