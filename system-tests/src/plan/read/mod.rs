//! Reads and validates a scenario file. Every error names its line.

mod client_faults;
mod conditions;
mod expectations;
mod fields;
mod properties;
mod steps;
mod workloads;

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, anyhow, ensure};
use toml::de::DeTable;

use super::{ApplicationAction, ClusterShape, Plan, PlanStep, Task, VERSION};
use crate::cluster::{DIRECTORIES_MAX, MIB, NODES_MAX};
use fields::{Field, Fields, Invalid, Result};

const FILE_BYTES_MAX: u64 = 4 * MIB;
const DISK_BYTES_MAX: u64 = 1 << 40;
const NAME_LENGTH_MAX: usize = 200;
/// The maximum length of the line that an error quotes.
const QUOTED_CHARACTERS: usize = 160;

/// Broker properties that a scenario may not set, because the runner relies on them to find nodes and disks.
const RESERVED_PROPERTIES: &[&str] = &[
    "advertised.listeners",
    "broker.id",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "metrics.listener",
    "node.id",
    "process.roles",
];

/// Reads a file in UTF-8, or in UTF-16 with a byte order mark.
pub(crate) fn read_text(path: &Path) -> anyhow::Result<String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    let length = read.with_context(|| format!("reading {}", path.display()))?;
    ensure!(length as u64 <= FILE_BYTES_MAX, "{} is larger than 4 MiB", path.display());
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks();
        let text = String::from_utf16(&pairs.iter().copied().map(unit).collect::<Vec<_>>());
        text.ok()
            .filter(|_| rest.is_empty())
            .with_context(|| format!("{} is not valid UTF-16", path.display()))
    };
    let text = match bytes.as_slice() {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => {
            std::str::from_utf8(rest).map(String::from).map_err(|error| {
                let line = rest.iter().take(error.valid_up_to()).filter(|byte| **byte == b'\n').count() + 1;
                anyhow!("{}, line {line}: this is not UTF-8; save the file as UTF-8", path.display())
            })?
        }
    };
    // Normalize line endings, so that multi-line shell commands contain no carriage returns.
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// Parses a scenario file's `text`. `path` determines the default scenario name and the working directory of
/// commands.
pub(crate) fn parse(text: &str, path: &Path) -> anyhow::Result<Plan> {
    parse_with(text, path, steps::step)
}

/// Like [`parse`], but also validates the config values in steps, which otherwise only the brokers validate.
pub(crate) fn parse_strictly(text: &str, path: &Path) -> anyhow::Result<Plan> {
    parse_with(text, path, steps::step_with_valid_properties)
}

/// Parses `keys`, the body of a TOML inline table, as the next step of `plan`.
pub(crate) fn parse_step(keys: &str, plan: &Plan) -> anyhow::Result<PlanStep> {
    let invalid = |cause: &str| anyhow!("invalid step `{keys}`: {cause}");
    let text = format!("step = {{ {keys} }}");
    let document = DeTable::parse(&text).map_err(|error| invalid(error.message()))?;

    let read = || {
        let table = Fields::new(document.get_ref(), 0, "the text".into()).required("step")?.table()?;
        let step = steps::step(&table, plan)?;
        table.finish().map(|()| step)
    };
    read().map_err(|error| invalid(&error.message))
}

type StepReader = fn(&Fields<'_>, &Plan) -> Result<PlanStep>;

fn parse_with(text: &str, path: &Path, step: StepReader) -> anyhow::Result<Plan> {
    let document = DeTable::parse(text).map_err(|error| {
        let offset = error.span().map_or(0, |span| span.start);
        let hint = match text.get(offset..).and_then(|rest| rest.chars().next()) {
            Some('\u{a0}') => " (this is a no-break space; type a plain one)",
            Some('“' | '”' | '‘' | '’') => " (these are typographic quotes; type plain ones)",
            _ => "",
        };
        Invalid { offset, message: format!("invalid TOML: {}{hint}", error.message()) }
    });
    let plan = document
        .and_then(|document| plan(&Fields::new(document.get_ref(), 0, "the file".into()), path, step));
    plan.map_err(|Invalid { offset, message }| {
        let index = text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
        let line = text.lines().nth(index).unwrap_or_default().trim().chars().take(QUOTED_CHARACTERS);
        let line: String = line.map(|letter| if letter.is_control() { ' ' } else { letter }).collect();
        anyhow!("{}, line {}: {message}\n    {line}", path.display(), index + 1)
    })
}

fn plan(file: &Fields<'_>, path: &Path, step: StepReader) -> Result<Plan> {
    let is_known = |version: &Field<'_>| version.integer(1..=VERSION).is_ok();
    if let Some(version) = file.get("version").filter(|version| !is_known(version)) {
        return Err(version.expected(format!("1 to {VERSION}, the only versions that this release reads")));
    }
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let stem: String = stem
        .chars()
        .take(NAME_LENGTH_MAX)
        .map(|letter| if is_in_name(letter) { letter } else { '-' })
        .collect();
    let stem = Some(stem.trim_matches('.')).filter(|stem| !stem.is_empty()).unwrap_or("scenario");
    let mut plan = Plan::new(file.optional("name", name)?.unwrap_or(stem), ClusterShape::default());
    plan.description = file
        .optional("description", Field::text)?
        .map_or_else(|| format!("The scenario in {}.", path.display()), String::from);
    plan.timeout = file.optional("timeout", Field::duration)?;
    plan.heal = file.optional("heal", Field::boolean)?.unwrap_or(true);
    if let Some(directory) = path.parent().filter(|directory| !directory.as_os_str().is_empty()) {
        plan.directory = directory.into();
    }
    if let Some(field) = file.get("working_directory") {
        plan.directory.push(field.text()?);
        plan.working_directory = Some(field.text()?.into());
        if !plan.directory.is_dir() {
            return Err(field.invalid(format!("{} is no directory", plan.directory.display())));
        }
    }
    let cluster = file.get("cluster");
    let broker = file.get("broker");
    let [topics, producers, consumers, applications, inputs, expectations, steps] =
        ["topic", "producer", "consumer", "application", "input", "expectation", "step"]
            .map(|key| file.optional(key, Field::tables).map(Option::unwrap_or_default));
    // Reject unknown top-level keys before parsing the tables. Otherwise a misspelt `[[topic]]` heading would be
    // reported as an undefined topic wherever that topic is used, which hides the real mistake.
    file.finish()?;
    if let Some(cluster) = cluster {
        plan.cluster = shape(&cluster.table()?)?;
    }
    if let Some(broker) = broker {
        plan.broker = broker.settings(|key, value| {
            if RESERVED_PROPERTIES.contains(&key) {
                return Some("the runner sets this property itself".into());
            }
            properties::broker_problem(key, value)
        })?;
    }
    for table in topics? {
        let topic = workloads::topic(&table, &plan)?;
        if table.optional("create", Field::boolean)? == Some(false) {
            plan.later_topics.insert(topic.name.clone());
        }
        table.finish()?;
        plan.topics.push(topic);
    }
    add(&mut plan, producers?, workloads::producer, |plan| &mut plan.producers)?;
    add(&mut plan, consumers?, workloads::consumer, |plan| &mut plan.consumers)?;
    let applications = applications?;
    let autostarts: Vec<_> = applications.iter().map(|table| table.get("autostart")).collect();
    add(&mut plan, applications, workloads::application, |plan| &mut plan.applications)?;
    add(&mut plan, inputs?, expectations::input, |plan| &mut plan.inputs)?;
    add(&mut plan, expectations?, expectations::expectation, |plan| &mut plan.expectations)?;
    add(&mut plan, steps?, step, |plan| &mut plan.steps)?;
    for (application, field) in plan.applications.iter().zip(autostarts) {
        let start = Task::Application(ApplicationAction::Start, application.name.clone());
        if let Some(field) =
            field.filter(|_| !application.autostart && plan.steps.iter().all(|step| step.task != start))
        {
            return Err(field.invalid(format!("no step starts {}", application.name)));
        }
    }
    if plan.topics.is_empty() && plan.applications.is_empty() && plan.steps.is_empty() {
        return Err(file.invalid("has no [[topic]], [[application]] or [[step]], so it would test nothing"));
    }
    Ok(plan)
}

/// Parses TOML tables in order, validating each against the plan built so far.
fn add<T>(
    plan: &mut Plan,
    tables: Vec<Fields<'_>>,
    read: fn(&Fields<'_>, &Plan) -> Result<T>,
    list: fn(&mut Plan) -> &mut Vec<T>,
) -> Result<()> {
    for table in tables {
        let item = read(&table, plan)?;
        table.finish()?;
        list(plan).push(item);
    }
    Ok(())
}

fn shape(table: &Fields<'_>) -> Result<ClusterShape> {
    let default = ClusterShape::default();
    let size = |key| table.optional(key, |size| size.size(MIB..=DISK_BYTES_MAX));
    let flag = |key| table.optional(key, Field::boolean).map(Option::unwrap_or_default);
    let shape = ClusterShape {
        nodes: table.optional("nodes", |nodes| nodes.integer(1..=NODES_MAX))?.unwrap_or(default.nodes),
        directories: table
            .optional("directories", |count| count.integer(1..=usize::from(DIRECTORIES_MAX)))?
            .unwrap_or(default.directories),
        directory_bytes: size("directory_size")?.unwrap_or(default.directory_bytes),
        metadata_bytes: size("metadata_size")?.unwrap_or(default.metadata_bytes),
        separate_controller: flag("separate_controller")?,
        shared_filesystem: flag("shared_filesystem")?,
        remote_storage: flag("remote_storage")?,
        secure: flag("secure")?,
    };
    table.finish()?;
    Ok(shape)
}

const fn is_in_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '.' | '_' | '-')
}

/// Reads a name, and checks that it is valid as both a topic name and a file name.
fn name(field: Field<'_>) -> Result<&str> {
    let name = field.text()?;
    let is_valid =
        name.len() <= NAME_LENGTH_MAX && name.chars().all(is_in_name) && !["", ".", ".."].contains(&name);
    if is_valid {
        Ok(name)
    } else {
        Err(field.expected(format!("a name of at most {NAME_LENGTH_MAX} letters, digits, `.`, `_` and `-`")))
    }
}

/// Reads a reference to a topic or other `kind` of item, and checks that it is among the defined `names`.
fn defined<'a>(field: Field<'_>, kind: &str, names: impl Iterator<Item = &'a String>) -> Result<String> {
    let name = field.text()?;
    let names = names.map(String::as_str).collect::<Vec<_>>();
    if names.contains(&name) {
        return Ok(name.into());
    }
    let names = if names.is_empty() { "none".into() } else { names.join(", ") };
    Err(field.invalid(format!("there is no {kind} {name:?}; the file defines {names}")))
}

fn topic_name(field: Field<'_>, plan: &Plan) -> Result<String> {
    defined(field, "[[topic]]", plan.topics.iter().map(|topic| &topic.name))
}

/// Reads the name of a topic that must exist before the first step.
fn early_topic_name(field: Field<'_>, plan: &Plan) -> Result<String> {
    let name = topic_name(field, plan)?;
    if plan.later_topics.contains(&name) {
        return Err(
            field.invalid(format!("{name} has `create = false`, but this needs it before the first step"))
        );
    }
    Ok(name)
}

fn node_id(field: Field<'_>, plan: &Plan) -> Result<i32> {
    let id = field.as_integer().ok_or_else(|| field.expected("a node id"))?;
    let nodes = plan.cluster.nodes;
    let found = i32::try_from(id).ok().filter(|id| (1..=nodes.into()).contains(id));
    found.ok_or_else(|| field.invalid(format!("there is no node {id}; the ids are 1 to {nodes}")))
}

fn node_ids(field: Field<'_>, plan: &Plan) -> Result<Vec<i32>> {
    let mut seen = Vec::new();
    field.list(|item| {
        let id = node_id(item, plan)?;
        if seen.contains(&id) {
            return Err(item.invalid(format!("node {id} is listed twice")));
        }
        seen.push(id);
        Ok(id)
    })
}
