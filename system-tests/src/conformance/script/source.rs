//! Parses a test case file into `case`, `generator`, `define` and `let` blocks.

use anyhow::{Context as _, bail};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BlockKind {
    Case,
    Generator,
    /// A macro: a parameterized list of steps that is invoked like a single step.
    Define,
    /// A text constant, referenced as `%name`.
    Let,
}

#[derive(Debug)]
pub(super) struct Block {
    pub(super) kind: BlockKind,
    pub(super) name: String,
    /// The text after the block's name on its header line.
    pub(super) arguments: String,
    pub(super) origin: String,
    pub(super) lines: Vec<Line>,
}

#[derive(Clone, Debug)]
pub(super) struct Line {
    /// The file and line number.
    pub(super) origin: String,
    pub(super) text: String,
}

/// Parses a test case file into blocks. A block's header is unindented, its lines are indented by two spaces, and
/// a further indented line continues the previous line.
pub(super) fn parse(file: &str, text: &str) -> anyhow::Result<Vec<Block>> {
    let mut blocks: Vec<Block> = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let origin = format!("{file}:{number}");
        let text = line.trim();
        if text.is_empty() || text.starts_with('#') {
            continue;
        }
        if !line.starts_with(' ') {
            blocks.push(parse_header(file, origin, text)?);
            continue;
        }
        let block = blocks.last_mut().with_context(|| format!("{origin}: a step must be within a case"))?;
        if line.starts_with("   ") {
            let continued = block.lines.last_mut().map_or(&mut block.arguments, |last| &mut last.text);
            *continued = format!("{continued} {text}");
        } else {
            block.lines.push(Line { origin, text: text.into() });
        }
    }
    Ok(blocks)
}

fn parse_header(file: &str, origin: String, text: &str) -> anyhow::Result<Block> {
    let mut words = text.splitn(3, ' ');
    let kind = match words.next().unwrap_or_default() {
        "case" => BlockKind::Case,
        "generator" => BlockKind::Generator,
        "define" => BlockKind::Define,
        "let" => BlockKind::Let,
        other => bail!("{origin}: expected case, generator, define or let, found `{other}`"),
    };
    let name = words.next().with_context(|| format!("{origin}: the block needs a name"))?;
    let area = file.split('.').next().unwrap_or(file);
    let name = if kind == BlockKind::Case { format!("{area}/{name}") } else { name.into() };
    Ok(Block { kind, name, arguments: words.next().unwrap_or_default().into(), origin, lines: Vec::new() })
}
