use std::path::Path;
use std::time::Duration;

use super::*;

const HEAD: &str = "[[topic]]\nname = \"orders\"\n[[producer]]\ntopic = \"orders\"\n";

fn read(text: &str) -> anyhow::Result<Plan> {
    parse(text, Path::new("dir/my test.toml"))
}

#[test]
fn an_error_names_its_line_and_cause() {
    let cases = [
        ("[[step]]\ndo = \"kill\"\nnode = 9", 3, "there is no node 9; the ids are 1 to 3"),
        ("[[step]]\ndo = \"kill\"\nnode = [1,\n1]", 4, "node 1 is listed twice"),
        ("[[step]]\ndo = \"kill\"\nnod = 1", 1, "the step `kill` needs `node`; it has do, nod"),
        ("[[step]]\ndo = \"kill\"\nnode = 1\ndirectory = 0", 4, "unknown key `directory` in the step `kill`"),
        ("[[step]]\ndo = \"kil\"", 2, "unknown action \"kil\"; the actions are fill, "),
        ("[[step]]\ndo = \"kill\"\nnode = \"same\"", 3, "no earlier step selects a node"),
        (
            "[[step]]\ndo = \"kill\"\nnode = \"leader of orders-3\"",
            3,
            "no [[topic]] has a partition orders-3",
        ),
        ("[[step]]\ndo = \"fill\"\nnode = 1\ndirectory = 1", 4, "from 0 to 0, found 1"),
        ("[[step]]\ndo = \"rejoin\"\nat = 5", 3, "expected a duration with a unit"),
        ("[[step]]\ndo = \"rejoin\"\nat = \"9999999999h\"", 3, "at most 30 days"),
        ("[[step]]\ndo = \"rejoin\"\nat = \"5s\"\n[[step]]\nat = \"4s\"", 5, "an earlier one is at 5s"),
        ("[[step]]\ndo = \"rejoin\"\nwait = \"in-sync\"", 1, "exactly one of"),
        (
            "[[step]]\nwait = \"in-sync\"\ntopic = \"order\"",
            3,
            "no [[topic]] \"order\"; the file defines orders",
        ),
        ("[[step]]\nexpect = \"progress\"\ntopic = \"orders\"", 1, "needs `for`"),
        ("[[step]]\ndo = \"delete-topic\"\ntopic = \"orders\"", 3, "`check = false`"),
        (
            "[[step]]\ndo = \"fault\"\nnode = 1\n[step.rule]\nname = \"a\"\neffect = \"hangs\"",
            6,
            "unknown variant `hangs`",
        ),
        ("[step]\ndo = \"rejoin\"", 1, "expected tables that begin with [[step]]"),
        ("\n[[steps]]", 2, "unknown key `steps` in the file"),
        ("[[step]]\ndo = “rejoin”", 2, "typographic quotes"),
        ("[[step]]\ndo = \"unmount-store\"", 2, "needs `remote_storage = true`"),
        ("[[step]]\ndo = \"follow-advice\"\nnode = 1\nrisk = \"none\"", 4, "one of lossless, "),
        ("[[step]]\nwait = 'partitions'\ntopic = 'orders'", 1, "needs `leader`, `replicas`"),
        ("[[step]]\ndo = 'kill'\nnode = 'next'", 3, "no earlier step selects a node"),
        ("[[step]]\ndo = 'rejoin'\nlabel = \"a\\nb\"", 3, "one line of text"),
        ("[[topic]]\nname = 'x'\ncreate = false\n[[producer]]\ntopic = 'x'", 5, "has `create = false`"),
        ("[cluster]\nnodes = 0", 2, "from 1 to 99, found 0"),
        ("[cluster]\ndirectory_size = 96", 2, "a size from \"1MiB\""),
        ("[broker]\nlog.dirs = \"/data\"", 2, "the runner sets this property itself"),
        ("[broker]\nnum.partitions = 1\nnum.partitions = 2", 3, "invalid TOML"),
        ("[broker]\nmin.insync.replicas = \"two\"", 2, "expected a whole number from 1 to"),
        ("[[topic]]\nname = \"x\"\nconfig.min.insync.replicas = \"two\"", 3, "found \"two\""),
        ("[[topic]]\nname = \"../x\"", 2, "expected a name"),
        ("[[topic]]\nname = \"x\"\nreplication_factor = 4", 3, "from 1 to 3"),
        ("[producer.config]\nakcs = 1", 2, "librdkafka refuses it"),
        ("[[application]]\nname = \"a\"\ncommand = \"true\"\nautostart = false", 4, "no step starts a"),
    ];
    for (text, line, cause) in cases {
        let error = read(&format!("{HEAD}{text}")).unwrap_err().to_string();
        let place = format!("dir/my test.toml, line {}: ", HEAD.lines().count() + line);
        assert!(error.starts_with(&place) && error.contains(cause), "{text}\n{error}");
    }
    assert!(read("").unwrap_err().to_string().contains("would test nothing"));
    assert!(read("version = 4\nnew = 1").unwrap_err().to_string().contains("the only version"));
}

#[test]
fn an_error_in_a_client_fault_or_an_expectation_names_its_line_and_cause() {
    let head = "topic = [{ name = 'in' }, { name = 'out' }]\n[[input]]\ntopic = 'in'\n";
    let fail = "[[step]]\ndo = 'fail-requests'\n";
    let lose = "[[step]]\ndo = 'lose-responses'\n";
    let expect = "[[expectation]]\ninput = 'in'\noutput = 'out'\n";
    let cases = [
        (fail, "error = 19", 1, "needs `api`"),
        (fail, "api = 'Produce'\nerror = 'DISK_FULL'", 4, "the name or the code of a Kafka error"),
        (fail, "api = 'Metadata'\nerror = 19", 3, "only for Produce, Fetch"),
        (lose, "api = ['Fetch',\n'Prodce']", 4, "the name of a Kafka API"),
        (lose, "api = 'EndTxn'\ntopic = 'in'", 3, "EndTxn requests name no topic"),
        (lose, "every = 0", 3, "from 1 to"),
        (lose, "client_id = 'system-tests'", 3, "get no faults"),
        (lose, "count = 2\n[[step]]\nwait = 'injected'\nrequests = 3", 6, "from 1 to 2"),
        ("[[step]]\n", "wait = 'injected'", 1, "needs an earlier step with a client fault"),
        ("[[step]]\n", "wait = 'written'\ntopic = 'in'", 1, "needs `records`"),
        ("[[step]]\n", "wait = 'processed'\ntopic = 'in'", 3, "no [[expectation]] with the input"),
        ("", "value = '{number}'", 1, "unknown placeholder {number}"),
        ("[[input]]\n", "topic = 'in'", 2, "already writes to in"),
        ("[[expectation]]\n", "input = 'in'\noutput = 'in'", 3, "must differ"),
        (expect, "match = 'id'", 4, "\"json:FIELD\""),
        (expect, "match = 'json:order'", 4, "its value has no field order"),
        (expect, "match = 'key'", 4, "share this id"),
        (expect, "match = 'value'\ndelivery = 'once'", 5, "\"exactly-once\""),
        (expect, "match = 'value'\n[[step]]\ndo = 'delete-topic'\ntopic = 'out'", 7, "needs the records"),
    ];
    for (table, keys, line, cause) in cases {
        let error = read(&format!("{head}{table}{keys}")).unwrap_err().to_string();
        let place = format!("line {}: ", head.lines().count() + line);
        assert!(error.contains(&place) && error.contains(cause), "{keys}\n{error}");
    }
}

#[test]
fn a_single_step_is_checked_like_one_in_a_file() {
    let plan = read(HEAD).unwrap();
    assert_eq!(parse_step("do = 'kill', node = 1", &plan).unwrap().task.to_string(), "kill node 1");
    let error = parse_step("do = 'rejoin', node = 1", &plan).unwrap_err().to_string();
    assert!(error.starts_with("invalid step `do = 'rejoin', node = 1`: unknown key `node`"), "{error}");
}

#[test]
fn check_refuses_an_invalid_value_in_a_step_unless_it_may_fail() {
    let text = "[[step]]\ndo = \"configure-brokers\"\nconfig.min.insync.replicas = \"two\"\n";
    let error = parse_strictly(text, Path::new("a.toml")).unwrap_err().to_string();
    assert!(error.starts_with("a.toml, line 3: `min.insync.replicas`: expected a whole number"), "{error}");
    assert!(parse_strictly(&format!("{text}may_fail = true"), Path::new("a.toml")).is_ok());
}

#[test]
fn properties_may_be_written_with_or_without_quotes() {
    let text = "[broker]\nlog.retention.ms = 1_000\n\"num.partitions\" = \"2\"\nlog.cleanup.policy = [\"compact\", \"delete\"]\n";
    let plan = read(&format!("{text}{HEAD}")).unwrap();
    let expected =
        [("log.cleanup.policy", "compact,delete"), ("log.retention.ms", "1000"), ("num.partitions", "2")];
    assert_eq!(plan.broker, expected.map(|(key, value)| (key.into(), value.into())).into());
    assert!(plan.producers[0].load.compacted);
    assert_eq!((plan.name.as_str(), plan.directory.as_path()), ("my-test", Path::new("dir")));
}

#[test]
fn files_from_windows_editors_read_the_same() {
    let text = "description = \"é\"\n[[step]]\ndo = \"run\"\ncommand = '''\ntrue\ntrue\n'''\n";
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let file = tempfile::NamedTempFile::new().unwrap();
    let encodings: [Vec<u8>; 3] = [
        windows.clone().into(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ];
    for bytes in encodings {
        std::fs::write(&file, bytes).unwrap();
        assert_eq!(read_text(file.path()).unwrap(), text);
    }
    std::fs::write(&file, b"\n# caf\xe9").unwrap();
    assert!(read_text(file.path()).unwrap_err().to_string().contains("line 2: this is not UTF-8"));
}

/// Checks that a scenario file that uses every kind of step survives being written and read again. Each version of
/// the file format has a fixture, because old versions must stay readable.
#[test]
fn every_action_and_condition_is_written_as_it_is_read() {
    let plan = read(include_str!("../../tests/fixtures/every-step.toml")).unwrap();
    let again = read(&plan.to_toml().unwrap()).unwrap();
    assert_eq!(format!("{again:#?}"), format!("{plan:#?}"));
    assert_eq!(plan.steps[0].start, Start::At(Duration::from_millis(1_250)));

    let newer = read(include_str!("../../tests/fixtures/every-step-2.toml")).unwrap();
    let combined = read("step = [{ do = 'close-controller-port', node = 'controller' }]").unwrap();
    assert_eq!(format!("{:#?}", read(&newer.to_toml().unwrap()).unwrap()), format!("{newer:#?}"));

    let newest = read(include_str!("../../tests/fixtures/every-step-3.toml")).unwrap();
    assert_eq!(format!("{:#?}", read(&newest.to_toml().unwrap()).unwrap()), format!("{newest:#?}"));

    let manual = include_str!("../../../docs/testing/scenario-files.md");
    let text = [plan, newer, newest, combined].map(|plan| plan.to_toml().unwrap()).concat();
    for key in ["do", "wait"] {
        let error = read(&format!("[[step]]\n{key} = \"?\"")).unwrap_err().to_string();
        for name in error.lines().next().unwrap().split_once(" are ").unwrap().1.split(", ") {
            assert!(text.contains(&format!("{key} = \"{name}\"")), "the fixture lacks {name}");
            assert!(manual.contains(&format!("`{name}`")), "the manual lacks {name}");
        }
    }
}
