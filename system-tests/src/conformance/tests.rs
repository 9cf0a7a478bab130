//! Tests of the case files and of the tool's parts that need no broker.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::{Value, json};

use super::finding::Lists;
use super::listed::List;
use super::script::{Library, Listener, Sequence};
use crate::protocol;

/// Security APIs, which the test cases cover in only one version because the test brokers have security disabled.
const SECURITY: [&str; 5] = ["Sasl", "Acls", "DelegationToken", "Scram", "ClientQuotas"];

fn shipped() -> Library {
    let cases = Path::new(env!("CARGO_MANIFEST_DIR")).join("conformance/cases");
    Library::read(&super::files_in(&cases).unwrap()).unwrap()
}

fn cases(text: &str) -> anyhow::Result<Vec<Sequence>> {
    let mut library = Library::default();
    library.add("area.txt", text)?;
    library.cases()
}

fn lines(sequence: &Sequence) -> Vec<String> {
    sequence.steps.iter().map(ToString::to_string).collect()
}

#[test]
fn the_cases_send_every_version_of_every_api_to_each_of_its_listeners() {
    let cases = shipped().cases().unwrap();
    let requests = cases.iter().flat_map(|case| &case.steps).filter_map(|step| step.request());
    let sent: BTreeSet<_> =
        requests.map(|request| (request.api.name, request.version, request.listener)).collect();
    let mut missing = Vec::new();
    for api in protocol::apis().iter().filter(|api| !SECURITY.iter().any(|word| api.name.contains(word))) {
        for listener in api.listeners() {
            let listener = if listener == "broker" { Listener::Broker } else { Listener::Controller };
            let all = api.request.versions.clone().map(|version| (api.name, version, listener));
            missing.extend(all.filter(|request| !sent.contains(request)));
        }
    }
    assert_eq!(missing, []);
}

#[test]
fn a_seed_gives_the_same_steps_and_they_parse_back_as_a_case() {
    let library = shipped();
    for seed in 0..50 {
        let steps = lines(&library.generate(seed).unwrap());
        assert_eq!(steps, lines(&library.generate(seed).unwrap()));
        let captures = "  Metadata v1 -> c=0 epoch_a=0 epoch_b=0 epoch_c=0 owned_a=0 owned_b=0 owned_c=0 tasks_a=0 \
            tasks_b=0 tasks_c=0 generation=0 e=0 s=0";
        let parsed = cases(&format!("case x\n  {}\n{captures}", steps.join("\n  "))).unwrap();
        assert_eq!(lines(&parsed[0])[..steps.len()], steps);
    }
}

#[test]
fn alternatives_versions_and_definitions_expand() {
    let text = "let ids (a|b)\ndefine d ID MORE\n  DeleteGroups v0-1 GroupsNames=[%ID %MORE]\ncase x N=(1..2)\n  d %ids\n    %N z";
    let cases = cases(text).unwrap();
    assert_eq!(cases[1].name, "area/x/2");
    let expected = [
        "v0 GroupsNames=[a 2 z]",
        "v1 GroupsNames=[a 2 z]",
        "v0 GroupsNames=[b 2 z]",
        "v1 GroupsNames=[b 2 z]",
    ];
    assert_eq!(lines(&cases[1]), expected.map(|rest| format!("DeleteGroups {rest}")));
}

#[test]
fn a_definition_can_be_sent_on_a_connection() {
    let text =
        "define d G\n  Heartbeat v0 GroupId=%G\ncase x cluster\n  pause\n  on a d g\n  resume\n  await a";
    assert_eq!(
        lines(&cases(text).unwrap()[0]),
        ["pause", "on a Heartbeat v0 GroupId=g", "resume", "await a"]
    );
}

#[test]
fn an_error_in_a_case_names_file_line_and_cause() {
    for (step, cause) in [
        ("Hartbeat", "`Hartbeat` is neither an API nor a definition"),
        ("Heartbeat Group=g", "there is no field Group; the fields are GroupId, "),
        ("Heartbeat GenerationId=x", "GenerationId: expected an integer, found x"),
        ("Heartbeat MemberId=$typo", "no step of this case captures $typo"),
        ("Heartbeat MemberId=%typo", "%typo is not defined"),
        ("Heartbeat MemberId=(a|b", "a `(` is not closed"),
        ("Heartbeat v9+", "Heartbeat has no version in v9+"),
        ("pause", "`pause` needs the word `cluster` after the name of its case"),
        ("DeleteGroups GroupsNames=[a", "`[a` has an unbalanced bracket"),
    ] {
        let error = format!("{:#}", cases(&format!("case x\n\n  {step}")).unwrap_err());
        assert!(error.starts_with(&format!("area.txt:3: {cause}")), "{error}");
    }
    let error = format!("{:#}", cases("define d\n  d\ncase x\n  d").unwrap_err());
    assert!(error.ends_with("definitions are nested more than 16 deep"), "{error}");
}

#[test]
fn only_listed_differences_are_accepted() {
    let case = cases("case x\n  Heartbeat v0-2").unwrap().remove(0);
    let intended = List::parse("list.md", "  - `area/x: Heartbeat v1 => ErrorCode: A -> B`");
    let lists = Lists { intended, ..Lists::default() };
    let outcomes =
        |errors: [&str; 3]| -> Vec<Value> { errors.map(|error| json!({"ErrorCode": error})).into() };
    let findings = lists.findings(&case, &outcomes(["A", "A", "A"]), &outcomes(["A", "B", "B"]));
    assert_eq!(findings.iter().map(|finding| finding.index).collect::<Vec<_>>(), [2]);
}
