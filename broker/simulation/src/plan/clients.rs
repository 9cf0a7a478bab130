//! Draws the clients.

use super::{Client, Guarantee, Plan, Protocol, Role};
use crate::random::Random;

pub(super) fn draw(plan: &Plan, random: &mut Random) -> Vec<Client> {
    let mut clients = Vec::new();
    for topic in 0..plan.topics.len() {
        for _ in 0..random.between(1, 2) {
            clients.push(client(producer(plan, random), topic, random));
        }
        let rack = if random.percent(40) { Some(random.pick(&plan.cluster.brokers)) } else { None };
        let fetch_bytes_max = random.pick(&[1, 20_000, 1 << 20, 1 << 20]);
        clients.push(client(
            Role::Consumer { reads_committed: random.percent(70), rack, fetch_bytes_max },
            topic,
            random,
        ));
    }
    if random.percent(60) {
        let role = Role::Committer { group_id_bytes: random.pick(&[10, 30_000]) };
        clients.push(client(role, random.index(plan.topics.len()), random));
    }
    for group in 0..random.pick(&[0, 1, 1, 2]) {
        clients.extend(members(group, random.index(plan.topics.len()), random));
    }
    // Many producers that start together, as at a deployment.
    if random.percent(30) {
        let role = Role::Producer {
            guarantee: Guarantee::Idempotent,
            records_max: 1,
            value_bytes_max: 10,
            keys: 5,
            compression: 0,
        };
        let start_ms = random.between(0, 300_000);
        let stop_ms = Some(start_ms + 90_000);
        clients.push(Client {
            role,
            copies: 12,
            start_ms,
            stop_ms,
            pause_ms_max: 60_000,
            ..Client::default()
        });
    }
    clients.iter_mut().for_each(|client| draw_pace(client, random));
    clients
}

fn draw_pace(client: &mut Client, random: &mut Random) {
    match client.role {
        Role::Producer { guarantee: Guarantee::Idempotent, .. } if client.copies == 1 => {
            client.in_flight_max = random.pick(&[1, 2, 5, 5, 5]);
        }
        Role::Producer { guarantee: Guarantee::Transactional { .. }, .. } => {
            client.back_to_back_percent = random.pick(&[20, 50, 50]);
        }
        _ => {}
    }
}

fn client(role: Role, topic: usize, random: &mut Random) -> Client {
    let start_ms = if random.percent(20) { random.between(0, 200_000) } else { 0 };
    Client {
        role,
        topic,
        copies: 1,
        start_ms,
        stop_ms: if random.percent(15) { Some(start_ms + random.between(30_000, 300_000)) } else { None },
        pause_ms_max: random.pick(&[500, 2000, 2000, 6000]),
        timeout_ms: random.pick(&[1000, 5000, 30_000, 30_000, 60_000]),
        version_percent: random.pick(&[0, 50, 100, 100]),
        ..Client::default()
    }
}

fn producer(plan: &Plan, random: &mut Random) -> Role {
    let has_second_version =
        !plan.cluster.features.iter().any(|feature| feature.starts_with("transaction.version"));
    let version = if has_second_version { random.pick(&[1, 2]) } else { 1 };
    let transactional = Guarantee::Transactional { version, timeout_ms: random.pick(&[10_000, 60_000]) };
    let others =
        [Guarantee::LeaderOnly, Guarantee::AllReplicas, Guarantee::Idempotent, Guarantee::Idempotent];
    Role::Producer {
        guarantee: if random.percent(45) { transactional } else { random.pick(&others) },
        records_max: random.pick(&[1, 3, 10]),
        value_bytes_max: random.pick(&[10, 1000, 10_000]),
        keys: random.pick(&[3, 30, 300]),
        compression: random.pick(&[0, 0, 0, 0, 1, 2, 3, 4]),
    }
}

fn members(group: usize, topic: usize, random: &mut Random) -> Vec<Client> {
    use Protocol::*;
    let protocols: &[Protocol] = random.pick(&[
        &[Classic, Classic][..],
        &[Consumer, Consumer],
        &[Classic, Consumer],
        &[Classic, Consumer],
        &[Share, Share],
        &[Streams, Streams],
    ]);
    let is_large = protocols == [Consumer, Consumer] && random.percent(40);
    let member = |protocol: &Protocol| {
        let role = Role::Member {
            group,
            protocol: *protocol,
            is_static: random.percent(40),
            rebalance_timeout_ms: random.pick(&[0, 5000, 5000, 30_000, 30_000, 30_000, 300_000]),
            unknown_topics: if is_large { 400 } else { 0 },
        };
        let mut member = client(role, topic, random);
        if is_large {
            (member.copies, member.start_ms) = (random.between(20, 60) as usize, random.between(0, 300_000));
            member.stop_ms = Some(member.start_ms + 60_000);
        }
        member
    };
    protocols.iter().map(member).collect()
}
