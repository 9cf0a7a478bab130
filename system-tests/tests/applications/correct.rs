//! Applications that do nothing wrong must pass.

use std::fs;
use std::path::Path;
use std::process::Command;

fn assert_passes(scenario: &str) {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("test.toml"), scenario).unwrap();
    let runner = Path::new(env!("CARGO_BIN_EXE_system-tests"));
    let output = Command::new(runner)
        .args(["run", "test.toml", "--report", "report"])
        .current_dir(&directory)
        .env("TMPDIR", directory.path())
        .env("ADMIN", runner.with_file_name("plimsoll"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

#[test]
fn any_user_can_open_standard_error_again_and_that_erases_no_output() {
    assert_passes(
        r#"
        cluster = { nodes = 1, directory_size = "64MiB" }
        topic = [{ name = "orders" }]
        application = [{ name = "job", command = "echo started; [ $(stat -Lc %a /dev/stderr) = 666 ] && echo warning > /dev/stderr; exec sleep 600" }]
        step = [
          { wait = "output", application = "job", contains = "warning" },
          { expect = "output", application = "job", contains = "started" },
        ]
        "#,
    );
}

#[test]
fn replicas_may_differ_in_how_far_an_applications_own_topic_is_compacted() {
    assert_passes(
        r#"
        cluster = { nodes = 2, directory_size = "64MiB" }
        topic = [{ name = "orders" }]
        [[application]]
        name = "job"
        wait_for_exit = true
        command = """
          set -e
          export PLIMSOLL_BROKER={bootstrap}
          "$ADMIN" config set broker/2 log.cleaner.backoff.ms=600000
          "$ADMIN" topic create store --replicas 1,2 -c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0
          for round in 1 2 3; do echo key:$round | "$ADMIN" topic produce store --key-separator :; done
          while "$ADMIN" topic consume store | grep -qx 1; do sleep 0.1; done
        """
        "#,
    );
}

#[test]
fn output_that_compaction_removes_before_it_is_read_is_not_lost() {
    assert_passes(
        r#"
        cluster = { nodes = 1, directory_size = "64MiB" }
        broker.log.cleaner.backoff.ms = 10
        topic = [
          { name = "orders" },
          { name = "invoices", config = { cleanup.policy = "compact", segment.ms = 50, min.cleanable.dirty.ratio = 0 } },
        ]
        input = [{ topic = "orders", records = 3000, rate = 1000, value = '{"id": {id}, "amount": 25}' }]
        application = [{ name = "billing", command = 'exec "$SYSTEM_TESTS" example-application {bootstrap}' }]
        expectation = [{ input = "orders", output = "invoices", group = "billing", match = "json:id", output_match = "json:order.id" }]
        step = [{ wait = "written", topic = "orders" }]
        "#,
    );
}

/// librdkafka does not repeat such a request. There is one member, so no other's rebalance helps it.
#[test]
fn members_read_although_their_first_offset_fetch_misses_the_coordinator() {
    let example = r#"
        input = [{ topic = "orders", records = 20, value = '{"id": {id}, "amount": 25}' }]
        application = [{ name = "billing", autostart = false, command = 'exec "$SYSTEM_TESTS" example-application {bootstrap} --transactional-id a' }]
        expectation = [{ input = "orders", output = "invoices", group = "billing", match = "json:id", output_match = "json:order.id" }]"#;
    let consumer = |kind| {
        format!(
            "producer = [{{ topic = 'orders' }}]
             consumer = [{{ group = 'billing', topic = 'orders', type = '{kind}', autostart = false }}]"
        )
    };
    let (start, caught_up) = ("'start-consumer', group", "'caught-up', group = 'billing'");
    for (workload, start, done, error) in [
        (consumer("classic"), start, caught_up, "NOT_COORDINATOR"),
        (consumer("consumer"), start, caught_up, "COORDINATOR_NOT_AVAILABLE"),
        (
            example.to_owned(),
            "'start-application', application",
            "'processed', topic = 'orders'",
            "NOT_COORDINATOR",
        ),
    ] {
        assert_passes(&format!(
            "cluster = {{ nodes = 1, directory_size = '64MiB' }}
             topic = [{{ name = 'orders' }}, {{ name = 'invoices' }}]
             {workload}
             step = [
               {{ do = 'fail-requests', api = 'OffsetFetch', error = '{error}', count = 1 }},
               {{ do = {start} = 'billing' }},
               {{ wait = 'injected' }},
               {{ wait = {done} }},
             ]"
        ));
    }
}
