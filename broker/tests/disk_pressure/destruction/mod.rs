//! Draws clusters that are short of space, and runs the destructive commands on them, also twice and interrupted.
//! What is gone afterwards must be within the printed plans and the allowed risk, and no more than was needed.
//! `DESTRUCTION_SEED` replays one seed.

mod commands;
mod oracle;
mod world;

use rand::SeedableRng as _;
use rand::rngs::SmallRng;

use oracle::Oracle;
use world::World;

async fn check(seed: u64) {
    let mut random = SmallRng::seed_from_u64(seed);
    let world = World::draw(&mut random).await;
    println!("seed {seed}: {}", world.describe());
    let mut oracle = Oracle::new(&world).await;
    commands::run_some(&world, &mut oracle, &mut random).await;
    oracle.check_what_is_left().await;
    world.cluster.stop().await;
}

async fn check_all(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        check(seed).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_destroy_no_more_than_they_say() {
    match std::env::var("DESTRUCTION_SEED") {
        Ok(seed) => check(seed.parse().unwrap()).await,
        Err(_) => check_all(0..2).await,
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_commands_destroy_no_more_than_they_say_1() {
    check_all(2..5).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_commands_destroy_no_more_than_they_say_2() {
    check_all(5..8).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_commands_destroy_no_more_than_they_say_3() {
    check_all(8..12).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_commands_destroy_no_more_than_they_say_with_old_high_watermarks() {
    check(25).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_commands_destroy_no_more_than_they_say_after_a_backlog_that_just_fits() {
    check(4_275_559_263).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn soak_commands_destroy_no_more_than_they_say() {
    let first = u64::from(rand::random::<u32>());
    check_all(first..first + 80).await;
}
