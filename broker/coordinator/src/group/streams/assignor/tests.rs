use proptest::prelude::*;

use super::*;

type Subtopologies = BTreeMap<StrBytes, ConfiguredSubtopology>;

fn subtopologies(shapes: &[(i32, bool)]) -> Subtopologies {
    let sub = |&(tasks, is_stateful): &(i32, bool)| ConfiguredSubtopology {
        tasks,
        is_stateful,
        inputs: BTreeSet::new(),
    };
    (0..).map(|id: u8| id.to_string().into()).zip(shapes.iter().map(sub)).collect()
}

/// Runs the assignor with one member per entry of `processes`, which holds the members' process ids. `previous`
/// holds the earlier assignments of the first members.
fn run(subs: &Subtopologies, processes: &[u8], previous: &[Tasks], standbys: usize) -> Vec<Tasks> {
    let ids: Vec<StrBytes> = processes.iter().map(|process| process.to_string().into()).collect();
    let none = Tasks::new();
    let offsets = BTreeMap::new();
    let previous = previous.iter().chain(std::iter::repeat(&none));
    let member = |(process_id, previous)| MemberSpec { process_id, previous, offsets: &offsets };
    assign(subs, &ids.iter().zip(previous).map(member).collect::<Vec<_>>(), standbys)
}

fn active(tasks: &Tasks) -> BTreeSet<&TaskId> {
    tasks.iter().filter(|(role, _)| *role == Role::Active).map(|(_, task)| task).collect()
}

proptest! {
    #[test]
    fn assignments_are_complete_balanced_and_sticky(
        shapes in prop::collection::vec((1..7, any::<bool>()), 1..4),
        before in prop::collection::vec(0..4u8, 1..6),
        after in prop::collection::vec(0..4u8, 1..6),
        standbys in 0..3usize,
    ) {
        let subs = subtopologies(&shapes);
        let assigned = run(&subs, &after, &run(&subs, &before, &[], standbys), standbys);
        let replicas = standbys.min(after.iter().collect::<BTreeSet<_>>().len() - 1);
        for (id, sub) in &subs {
            for task in (0..sub.tasks).map(|partition| (id.clone(), partition)) {
                let hosts = |role| {
                    let owners = after.iter().zip(&assigned).filter(|(_, tasks)| tasks.contains(&(role, task.clone())));
                    owners.map(|(process, _)| *process).collect::<Vec<_>>()
                };
                let active = hosts(Role::Active);
                let standby = hosts(Role::Standby);
                prop_assert_eq!((active.len(), standby.len()), (1, if sub.is_stateful { replicas } else { 0 }));
                prop_assert_eq!(active.iter().chain(&standby).collect::<BTreeSet<_>>().len(), 1 + standby.len());
            }
        }
        let loads = || assigned.iter().map(|tasks| active(tasks).len());
        prop_assert!(loads().max() <= loads().min().map(|least| least + 1));
        let again = run(&subs, &after, &assigned, standbys);
        prop_assert!(again.iter().map(active).eq(assigned.iter().map(active)));
    }
}

#[test]
fn a_new_member_takes_only_its_share() {
    let subs = subtopologies(&[(6, true), (6, false)]);
    let before = run(&subs, &[0, 1], &[], 0);
    let after = run(&subs, &[0, 1, 2], &before, 0);
    assert_eq!(before.iter().zip(&after).map(|(had, has)| had.intersection(has).count()).sum::<usize>(), 8);
}

#[test]
fn standbys_take_over_from_a_member_that_left() {
    let subs = subtopologies(&[(3, true)]);
    let before = run(&subs, &[0, 1, 2], &[], 1);
    let after = run(&subs, &[0, 1], &before, 1);
    for (had, has) in before.iter().zip(&after) {
        assert!(active(has).into_iter().all(|task| had.iter().any(|(_, known)| known == task)));
    }
}

#[test]
fn a_task_returns_to_the_state_on_disk() {
    let a = "a".into();
    let b = "b".into();
    let none = Tasks::new();
    let task = |partition| (StrBytes::from("0"), partition);
    let first = [(task(0), 5), (task(1), 90)].into();
    let second = [(task(0), 70), (task(1), 3)].into();
    let members = [
        MemberSpec { process_id: &a, previous: &none, offsets: &first },
        MemberSpec { process_id: &b, previous: &none, offsets: &second },
    ];
    let assigned = assign(&subtopologies(&[(2, true)]), &members, 0);
    assert_eq!(assigned, [[(Role::Active, task(1))].into(), [(Role::Active, task(0))].into()]);
}
