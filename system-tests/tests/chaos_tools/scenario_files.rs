use std::fs;
use std::path::Path;

use super::run;

const CRATE: &str = env!("CARGO_MANIFEST_DIR");

fn example(name: &str) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let file = format!("{CRATE}/examples/{name}.toml");
    let (code, text) = run(directory.path(), &["run", &file])?;
    assert!(code == Some(0) && text.contains("passed"));
    assert_eq!(fs::read_dir(directory.path())?.count(), 0);
    Ok(())
}

/// Runs a scenario on one node with the topic `orders`.
fn on_one_node(text: &str) -> anyhow::Result<(Option<i32>, String)> {
    let directory = tempfile::tempdir()?;
    let head = "cluster = { nodes = 1 }\ntopic = [{ name = 'orders' }]\n";
    fs::write(directory.path().join("test.toml"), format!("{head}{text}"))?;
    run(directory.path(), &["run", "test.toml"])
}

/// Collapses all whitespace in `output` to single spaces, so that assertions can match failure messages that were
/// wrapped and indented.
fn unwrapped(output: &str) -> String {
    output.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn fails_with(text: &str, reason: &str) -> anyhow::Result<()> {
    let (code, output) = on_one_node(text)?;
    assert!(code == Some(1) && unwrapped(&output).contains(reason), "{text}");
    Ok(())
}

#[test]
fn example_full_disk() -> anyhow::Result<()> {
    example("full-disk")
}

#[test]
fn example_failing_fsync() -> anyhow::Result<()> {
    example("failing-fsync")
}

#[test]
#[ignore = "long"]
fn long_example_producer_fills_disk() -> anyhow::Result<()> {
    example("producer-fills-disk")
}

#[test]
#[ignore = "long"]
fn long_example_partition_and_power_loss() -> anyhow::Result<()> {
    example("partition-and-power-loss")
}

#[test]
#[ignore = "needs kcat, which ci/lib/tools installs as root"]
fn example_own_application() -> anyhow::Result<()> {
    example("own-application")
}

#[test]
fn conditions_come_true_after_their_causes() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    assert_eq!(
        run(directory.path(), &["run", &format!("{CRATE}/tests/fixtures/conditions.toml")])?.0,
        Some(0)
    );
    Ok(())
}

#[test]
fn the_operator_follows_the_runbooks_and_the_advice() -> anyhow::Result<()> {
    follow_the_runbooks_and_the_advice(&[])
}

#[test]
fn the_operator_follows_them_with_sasl_ssl_and_acls() -> anyhow::Result<()> {
    follow_the_runbooks_and_the_advice(&["--secure"])
}

fn follow_the_runbooks_and_the_advice(options: &[&str]) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let file = format!("{CRATE}/tests/fixtures/operator.toml");
    let (code, text) = run(directory.path(), &[&["run", &file], options].concat())?;
    assert_eq!(code, Some(0));
    for done in
        ["ran --drop-damaged for flood-0", "ran --confirm-removal for flood-0", "followed \"Delete flood"]
    {
        assert!(text.contains(done), "{done}");
    }
    Ok(())
}

#[test]
fn a_restored_copy_lacks_the_later_records() -> anyhow::Result<()> {
    let text = "producer = [{ topic = 'orders', config = { enable.idempotence = false } }]
        step = [
          { do = 'copy', node = 1 },
          { wait = 'progress', topic = 'orders', records = 200 },
          { do = 'restore-copy', node = 1 },
        ]";
    fails_with(text, "lost records")
}

#[test]
fn a_failing_step_fails_the_scenario() -> anyhow::Result<()> {
    fails_with("step = [{ do = 'evacuate', topic = 'orders', node = 1 }]", "there is no other node")?;
    fails_with("step = [{ do = 'kill', node = 1 }, { do = 'pause', node = 1 }]", "node 1 is not running")?;
    fails_with(
        "step = [{ do = 'configure-topic', topic = 'orders', config = { retention.ms = 'x' } }]",
        "retention.ms",
    )?;
    fails_with("step = [{ do = 'run', command = 'echo the reason; exit 3' }]", "the reason")?;
    fails_with("step = [{ expect = 'saturated', node = 1 }]", "node 1 reports online")?;
    fails_with("step = [{ wait = 'no-leader', timeout = '1s' }]", "orders-0 with leader 1")
}

#[test]
fn a_failing_application_fails_the_scenario_also_in_a_step_that_may_fail() -> anyhow::Result<()> {
    let text = "application = [{ name = 'shop', command = 'echo cannot reach $BOOTSTRAP_SERVERS; exit 3' }]
        step = [{ wait = 'no-leader', may_fail = true }]";
    fails_with(text, "application shop failed: exit status: 3; the end of its output: cannot reach 127.")
}

#[test]
fn a_misspelt_property_and_a_producers_error_are_shown() -> anyhow::Result<()> {
    let text = "broker = { log.retension.ms = 1 }
        producer = [{ topic = 'orders', record_size = '8KiB', config = { message.max.bytes = 2000 } }]
        timeout = '10s'";
    let (code, output) = on_one_node(text)?;
    assert!(code == Some(1) && unwrapped(&output).contains("too large"));
    assert!(output.lines().any(|line| line.contains("node 1 warns") && line.contains("log.retension.ms")));
    Ok(())
}

#[test]
fn only_the_rule_that_never_fired_is_reported() -> anyhow::Result<()> {
    let text = "producer = [{ topic = 'orders' }]
        step = [
          { do = 'fault', node = 1, rule = { name = 'right', path = 'orders-*/*', effect = { delay_ms = 1 } } },
          { do = 'fault', node = 1, rule = { name = 'wrong', path = 'order-*/*', effect = { delay_ms = 1 } } },
          { wait = 'progress', topic = 'orders' },
        ]";
    let (code, output) = on_one_node(text)?;
    assert!(code == Some(0) && output.contains("rule `wrong`: it never fired"));
    assert!(!output.contains("rule `right`"));
    Ok(())
}

#[test]
fn lost_records_fail_the_scenario() -> anyhow::Result<()> {
    let text = "producer = [{ topic = 'orders', config = { enable.idempotence = false } }]
        step = [{ wait = 'progress', topic = 'orders' }, { do = 'wipe', node = 1 }]";
    fails_with(text, "and is lost")
}

#[test]
fn an_applications_children_end_with_the_scenario() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("child");
    let text = format!(
        "application = [{{ name = 'shop', command = 'sleep 1000 & echo $! >{}; echo ready; wait' }}]
        step = [{{ wait = 'output', application = 'shop', contains = 'ready' }}]",
        file.display()
    );
    assert_eq!(on_one_node(&text)?.0, Some(0));
    // Check `/proc/PID/exe`, which a zombie lacks, so that an unreaped process counts as exited.
    assert!(!Path::new(&format!("/proc/{}/exe", fs::read_to_string(file)?.trim())).exists());
    Ok(())
}

#[test]
fn a_steps_json_runs_through_a_hang_and_a_kill_and_reports_a_refusal() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let (code, text) =
        run(directory.path(), &["soak", "--steps", &format!("{CRATE}/tests/fixtures/steps.json")])?;
    assert_eq!(code, Some(0));
    assert!(text.contains("allowed failure: evacuate flood from node 1: there is no other node"));
    assert!(!text.contains("✓ evacuate"));
    Ok(())
}

#[test]
fn a_steps_json_with_a_missing_node_or_directory_is_refused() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    for (step, cause) in
        [(r#"{"evacuate":9}"#, "no node 9"), (r#"{"fill":{"node":1,"directory":2}}"#, "no data-2")]
    {
        let text = format!(
            r#"{{"nodes":1,"directories":2,"directory_bytes":100663296,"steps":["relieve",{step}]}}"#
        );
        fs::write(directory.path().join("steps.json"), text)?;
        let (code, text) = run(directory.path(), &["soak", "--steps", "steps.json"])?;
        assert!(code == Some(2) && text.contains("step 2") && text.contains(cause));
    }
    Ok(())
}

#[test]
fn a_load_that_fills_the_disk_waits_for_the_first_records_of_the_others() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let scenario = "
        cluster = { nodes = 1, directory_size = '16MiB' }
        topic = [{ name = 'flood' }, { name = 'ledger' }]
        producer = [
          { topic = 'flood', rate = 'unlimited', record_size = '64KiB', check = false },
          { topic = 'ledger', rate = 10, config.linger.ms = 4000 },
        ]
        step = [{ wait = 'full', topic = 'flood' }]";
    fs::write(directory.path().join("test.toml"), scenario)?;
    assert_eq!(run(directory.path(), &["run", "test.toml", "--report", "out"])?.0, Some(0));
    Ok(())
}

#[test]
fn a_built_in_scenario_can_be_printed_and_run_as_a_file() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let (code, text) = run(directory.path(), &["print", "lost-metadata"])?;
    assert_eq!(code, Some(0));
    fs::write(directory.path().join("copy.toml"), text.replace("rebuild-topics", "another cause"))?;
    let (code, text) = run(directory.path(), &["run", "copy.toml", "--report", "out"])?;
    assert!(code == Some(1) && text.contains("✗ start-refused node 1 with \"another cause\""), "{text}");

    let (code, text) = run(directory.path(), &["print", "exactly-once"])?;
    assert!(code == Some(2) && text.contains("has checks in Rust"), "{text}");
    Ok(())
}
