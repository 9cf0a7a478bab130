use proptest::prelude::*;

use super::*;

const ME: BrokerId = BrokerId(0);
const LAG_MAX: Duration = Duration::from_secs(10);

fn assigned(leader: i32, epoch: i32, partition_epoch: i32, isr: &[i32], now: Instant) -> Event {
    let assignment = Assignment {
        leader: (leader >= 0).then_some(BrokerId(leader)),
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch,
        isr: isr.iter().copied().map(BrokerId).collect(),
        replicas: [0, 1, 2].map(BrokerId).to_vec(),
        min_isr: 1,
        saturated: Vec::new(),
    };
    Event::Assigned { me: ME, assignment, end: Offset(0), high_watermark: Offset(0), now }
}

fn ids(change: &IsrChange) -> Vec<BrokerId> {
    change.isr.iter().map(|(replica, _)| *replica).collect()
}

fn fetched(replica: i32, from: i64, now: Instant) -> Event {
    let replica = BrokerId(replica);
    let broker_epoch = BrokerEpoch(3);
    Event::Fetched { replica, broker_epoch, from: Offset(from), start: Offset(0), eligible: true, now }
}

fn saturated() -> Event {
    let path = "/d".into();
    let reason = "full".into();
    Event::Impaired(DirectoryUnavailable { path, state: storage::State::Saturated, reason })
}

/// Returns a leader whose log directory filled up while its proposal to add replica 1 to the ISR was in flight.
fn impaired_while_expanding(now: Instant) -> Role {
    let mut role = Role::default();
    role.transition(assigned(0, 2, 1, &[0], now));
    assert!(role.transition(fetched(1, 0, now)).propose.is_some());
    role.transition(saturated());
    role
}

#[tokio::test]
async fn a_record_is_committed_when_all_in_sync_replicas_hold_it() {
    let now = Instant::now();
    let mut role = Role::default();
    assert!(role.transition(assigned(0, 1, 1, &[0, 1], now)).role_changed);
    assert_eq!(role.transition(Event::Appended { end: Offset(7), now }), Outcome::default());
    assert_eq!(role.transition(fetched(2, 7, now)).high_watermark, None, "1 has fetched nothing yet");
    assert_eq!(role.transition(fetched(1, 5, now)).high_watermark, Some(Offset(5)));
    let isr = [0, 1].map(BrokerId).to_vec();
    role.transition(Event::IsrChanged { isr: vec![ME], partition_epoch: 2 });
    role.transition(Event::IsrChanged { isr, partition_epoch: 1 });
    assert_eq!(role.leadership().map(Leadership::isr), Some([ME].as_slice()), "an older ISR is ignored");
}

#[tokio::test]
async fn a_follower_that_lags_leaves_the_isr_and_joins_again_when_it_has_caught_up() {
    let start = Instant::now();
    let mut role = Role::default();
    role.transition(assigned(0, 1, 1, &[0, 1], start));
    role.transition(Event::Appended { end: Offset(7), now: start });
    let late = start + LAG_MAX + Duration::from_secs(1);
    let change = role.transition(Event::Ticked { now: late, lag_max: LAG_MAX }).propose.unwrap();
    assert_eq!(ids(&change), [ME]);
    assert_eq!(role.transition(Event::Ticked { now: late, lag_max: LAG_MAX }).propose, None, "one at a time");
    let outcome = role.transition(Event::IsrChanged { isr: ids(&change), partition_epoch: 2 });
    assert_eq!(outcome.high_watermark, Some(Offset(7)));
    assert_eq!(role.transition(fetched(1, 6, late)).propose, None);
    let change = role.transition(fetched(1, 7, late)).propose.unwrap();
    assert_eq!(change.isr, [(ME, UNKNOWN_EPOCH), (BrokerId(1), BrokerEpoch(3))]);
    role.transition(Event::IsrRefused { partition_epoch: change.partition_epoch, now: late });
    assert_eq!(role.transition(fetched(1, 7, late)).propose, None, "not asked again at once");
    assert!(role.transition(fetched(1, 7, late + ISR_RETRY)).propose.is_some());
}

#[tokio::test]
async fn an_older_epoch_changes_nothing_and_an_impaired_directory_ends_the_role() {
    let now = Instant::now();
    let mut role = Role::default();
    role.transition(assigned(0, 5, 5, &[0], now));
    assert_eq!(role.transition(assigned(1, 4, 4, &[1], now)), Outcome::default());
    assert!(role.leadership().is_some());
    assert!(role.transition(saturated()).role_changed);
    assert!(matches!(role, Role::Impaired(..)));
    assert!(role.transition(assigned(1, 6, 6, &[1], now)).role_changed);
    assert!(matches!(role, Role::Follower(Following { leader: BrokerId(1), epoch: LeaderEpoch(6) })));
}

#[tokio::test]
async fn a_leader_that_resumes_with_stale_metadata_waits_for_the_replica_that_it_added() {
    let now = Instant::now();
    for is_confirmed in [false, true] {
        let mut role = impaired_while_expanding(now);
        if is_confirmed {
            role.transition(Event::IsrChanged { isr: vec![ME, BrokerId(1)], partition_epoch: 2 });
        }
        role.transition(saturated());
        assert_eq!(role.transition(assigned(0, 1, 0, &[0], now)), Outcome::default(), "an older epoch");
        assert!(role.transition(assigned(0, 2, 1, &[0], now)).role_changed);
        assert_eq!(role.transition(Event::Appended { end: Offset(7), now }).high_watermark, None);
        assert_eq!(role.transition(fetched(1, 7, now)).high_watermark, Some(Offset(7)));
    }
}

#[tokio::test]
async fn a_proposal_refused_during_an_impairment_does_not_block_the_resumed_leader() {
    let now = Instant::now();
    let mut role = impaired_while_expanding(now);
    role.transition(Event::IsrRefused { partition_epoch: 1, now });
    role.transition(assigned(0, 2, 1, &[0], now));
    assert_eq!(role.transition(Event::Appended { end: Offset(7), now }).high_watermark, Some(Offset(7)));
    assert!(role.transition(fetched(1, 7, now + ISR_RETRY)).propose.is_some());
}

#[tokio::test]
async fn the_high_watermark_waits_only_briefly_for_a_follower_that_stops_before_it_joins() {
    let now = Instant::now();
    let mut role = Role::default();
    role.transition(assigned(0, 1, 1, &[0], now));
    let append =
        |role: &mut Role, end| role.transition(Event::Appended { end: Offset(end), now }).high_watermark;
    append(&mut role, 2);
    assert_eq!(role.transition(fetched(1, 0, now)).wait_until, None);
    assert_eq!(role.transition(fetched(1, 1, now)).wait_until, None, "it does not keep up");
    assert_eq!(append(&mut role, 3), Some(Offset(3)));
    assert_eq!(role.transition(fetched(1, 2, now)).wait_until, Some(now + JOIN_WAIT));
    assert_eq!(append(&mut role, 4), None);
    assert_eq!(role.transition(Event::Waited { now }).high_watermark, None, "the end of an earlier wait");
    assert_eq!(role.transition(Event::Waited { now: now + JOIN_WAIT }).high_watermark, Some(Offset(4)));
}

#[tokio::test]
async fn the_wait_for_a_follower_ends_when_the_controller_refuses_it() {
    let now = Instant::now();
    let mut role = Role::default();
    role.transition(assigned(0, 1, 1, &[0], now));
    for end in 1..=3 {
        role.transition(Event::Appended { end: Offset(end), now });
        assert_eq!(role.transition(fetched(1, end - 1, now)).propose.is_some(), end == 3);
    }
    let refused = role.transition(Event::IsrRefused { partition_epoch: 1, now });
    assert_eq!(refused.high_watermark, Some(Offset(3)));
}

#[tokio::test]
async fn a_follower_that_fetches_rarely_delays_no_commit_and_joins_between_writes() {
    let mut now = Instant::now();
    let mut role = Role::default();
    role.transition(assigned(0, 1, 1, &[0], now));
    for end in 1..=3 {
        assert_eq!(
            role.transition(Event::Appended { end: Offset(end), now }).high_watermark,
            Some(Offset(end))
        );
        assert_eq!(role.transition(fetched(1, end - 1, now)), Outcome::default());
        now += JOIN_WAIT + Duration::from_millis(1);
    }
    assert!(role.transition(fetched(1, 3, now)).propose.is_some());
}

#[derive(Clone, Debug)]
enum Step {
    Append(i64),
    Fetch(i32, i64),
    Tick(u64),
    Answer(bool),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (1..5i64).prop_map(Step::Append),
        (1..3i32, 0..6i64).prop_map(|(replica, behind)| Step::Fetch(replica, behind)),
        (0..8u64).prop_map(Step::Tick),
        any::<bool>().prop_map(Step::Answer),
    ]
}

proptest! {
    /// Each fetch returns the whole log, and more records are appended before the next one.
    #[test]
    fn a_follower_that_keeps_up_is_proposed_for_the_isr(
        rounds in prop::collection::vec((1..50i64, 0..5000u64), 3),
    ) {
        let mut now = Instant::now();
        let mut role = Role::default();
        role.transition(assigned(0, 1, 1, &[0], now));
        let (mut end, mut held, mut is_proposed) = (0, 0, false);
        for (count, elapsed_ms) in rounds {
            end += count;
            now += Duration::from_millis(elapsed_ms);
            role.transition(Event::Appended { end: Offset(end), now });
            is_proposed = role.transition(fetched(1, held, now)).propose.is_some();
            held = end;
        }
        prop_assert!(is_proposed);
    }

    /// Checks the leader against a model of the controller's ISR and of the records that each follower has
    /// fetched.
    #[test]
    fn what_is_committed_is_held_by_every_replica_that_the_controller_may_elect(
        steps in prop::collection::vec(step(), 1..200),
    ) {
        let mut now = Instant::now();
        let mut role = Role::default();
        role.transition(assigned(0, 1, 1, &[0, 1, 2], now));
        let mut end = 0;
        let mut held = [0i64; 3];
        let mut high_watermark = 0;
        let mut isr = [0, 1, 2].map(BrokerId).to_vec();
        let mut partition_epoch = 1;
        let mut requested: Option<IsrChange> = None;
        for step in steps {
            let outcome = match step {
                Step::Append(count) => {
                    end += count;
                    held[0] = end;
                    role.transition(Event::Appended { end: Offset(end), now })
                }
                Step::Fetch(replica, behind) => {
                    let holds = &mut held[usize::try_from(replica).unwrap()];
                    *holds = (*holds).max(end - behind);
                    role.transition(fetched(replica, *holds, now))
                }
                Step::Tick(seconds) => {
                    now += Duration::from_secs(seconds);
                    role.transition(Event::Ticked { now, lag_max: LAG_MAX })
                }
                Step::Answer(taken) => match requested.take() {
                    Some(change) if taken => {
                        partition_epoch += 1;
                        isr = ids(&change);
                        role.transition(Event::IsrChanged { isr: ids(&change), partition_epoch })
                    }
                    Some(_) => role.transition(Event::IsrRefused { partition_epoch, now }),
                    None => Outcome::default(),
                },
            };
            if let Some(change) = outcome.propose {
                prop_assert!(requested.is_none() && change.partition_epoch == partition_epoch);
                prop_assert!(ids(&change).contains(&ME));
                requested = Some(change);
            }
            if let Some(Offset(moved)) = outcome.high_watermark {
                prop_assert!(moved > high_watermark);
                high_watermark = moved;
            }
            let electable = isr.iter().copied().chain(requested.iter().flat_map(ids));
            for replica in electable {
                prop_assert!(held[usize::try_from(replica.0).unwrap()] >= high_watermark);
            }
        }
    }
}
