//! Checks every pair of fault rule conditions against a reference model, for several operations.

use std::path::PathBuf;

use quotafs::fault::{Call, Effect, Faults, Kind, Operation, Rule, Subject};

#[derive(Debug, Clone, Copy)]
struct Case {
    call: Call,
    path: &'static str,
    kind: Kind,
    file_bytes: u64,
    free_bytes: u64,
}

impl Subject for Case {
    fn path(&self) -> PathBuf {
        self.path.into()
    }

    fn other_path(&self) -> Option<PathBuf> {
        None
    }

    fn file(&self) -> Option<(Kind, u64)> {
        (!matches!(self.call.operation, Operation::Create | Operation::Mkdir))
            .then_some((self.kind, self.file_bytes))
    }

    fn free_bytes(&self) -> u64 {
        self.free_bytes
    }
}

/// Generates test calls of `operation`, covering each combination of call properties three times.
fn calls(operation: Operation) -> Vec<Case> {
    let case = |index: u64| {
        let bit = |number: u32| index >> number & 1;
        let (offset, length) = if operation == Operation::Write { (100 * bit(0), 100) } else { (0, 0) };
        let is_directory = operation == Operation::Mkdir || operation == Operation::Rename && bit(0) == 1;
        let is_new = matches!(operation, Operation::Create | Operation::Mkdir);
        let thread = if bit(1) == 1 { std::process::id() } else { 0 };
        Case {
            call: Call { operation, offset, length, thread, changes: true },
            path: if bit(2) == 1 { "a.log" } else { "b" },
            kind: if is_directory { Kind::Directory } else { Kind::File },
            file_bytes: if is_new { 0 } else { 1000 * bit(3) },
            free_bytes: 1000 * bit(4),
        }
    };
    (0..96).map(case).collect()
}

/// A rule condition in the reference model: its text, the stage in which it is evaluated, and its predicate. The
/// predicate receives the call, its 1-based number, and the total bytes of earlier calls. Both counts include only
/// calls that passed the earlier stages.
type Condition = (String, u8, fn(&Case, u64, u64) -> bool);

fn conditions() -> Vec<Condition> {
    let program = std::fs::read_to_string("/proc/self/comm").unwrap();
    let text = str::to_owned;
    vec![
        (text("path_regex = '[.]log$'"), 0, |case, _, _| case.path == "a.log"),
        (text("kind = 'file'"), 0, |case, _, _| case.kind == Kind::File),
        (text("kind = 'directory'"), 0, |case, _, _| case.kind == Kind::Directory),
        (format!("process = {}", std::process::id()), 0, |case, _, _| case.call.thread != 0),
        (format!("program = '/bin/{}'", program.trim()), 0, |case, _, _| case.call.thread != 0),
        (text("bytes = [150, 160]"), 0, |case, _, _| case.call.offset == 100),
        (text("file_bytes_min = 1000"), 0, |case, _, _| case.file_bytes >= 1000),
        (text("file_bytes_max = 999"), 0, |case, _, _| case.file_bytes <= 999),
        (text("free_bytes_below = 1000"), 0, |case, _, _| case.free_bytes < 1000),
        (text("free_bytes_from = 1000"), 0, |case, _, _| case.free_bytes >= 1000),
        (text("for_ms = '1day'"), 0, |_, _, _| true),
        (text("for_ms = 0"), 0, |_, _, _| false),
        (text("alternating_ms = ['1day', 1]"), 0, |_, _, _| true),
        (text("alternating_ms = [0, 1]"), 0, |_, _, _| false),
        (text("after_bytes = 500"), 1, |_, _, bytes| bytes >= 500),
        (text("nth = 1"), 2, |_, number, _| number == 1),
        (text("nth = 4"), 2, |_, number, _| number == 4),
        (text("every = 2"), 2, |_, number, _| number % 2 == 0),
        (text("probability = 1"), 2, |_, _, _| true),
        (text("probability = 0"), 2, |_, _, _| false),
        (text("hits = 2"), 3, |_, number, _| number <= 2),
    ]
}

fn predict(calls: &[Case], conditions: [&Condition; 2]) -> Vec<usize> {
    (0..4).fold((0..calls.len()).collect(), |passed: Vec<usize>, stage| {
        let (mut number, mut bytes) = (0, 0);
        let passes = |index: &usize| {
            let case = calls.get(*index).unwrap();
            (number, bytes) = (number + 1, bytes + case.call.length);
            conditions
                .iter()
                .all(|(_, at, passes)| *at != stage || passes(case, number, bytes - case.call.length))
        };
        passed.into_iter().filter(passes).collect()
    })
}

#[test]
fn a_pair_of_conditions_hits_what_the_model_says_or_is_refused() {
    let (conditions, faults) = (conditions(), Faults::new(0, false));
    let key = |condition: &Condition| condition.0.split(' ').next().map(str::to_owned);
    for (index, first) in conditions.iter().enumerate() {
        for second in conditions.iter().skip(index).filter(|second| key(second) != key(first)) {
            for operation in
                [Operation::Write, Operation::Fsync, Operation::Create, Operation::Mkdir, Operation::Rename]
            {
                let only = toml::from_str(&format!("{}\n{}", first.0, second.0)).unwrap();
                let rule = Rule::new("rule", Effect::AnyErrno).on([operation]).only(only);
                let (calls, about) = (calls(operation), format!("{operation}: {}, {}", first.0, second.0));
                let expected = predict(&calls, [first, second]);
                assert_eq!(rule.check_can_fire().is_ok(), !expected.is_empty(), "{about}");
                if !expected.is_empty() {
                    faults.add(rule).unwrap();
                    let hit = calls
                        .iter()
                        .enumerate()
                        .filter(|(_, case)| faults.plan(&case.call, *case).0.is_some());
                    assert_eq!(hit.map(|(index, _)| index).collect::<Vec<_>>(), expected, "{about}");
                }
            }
        }
    }
}
