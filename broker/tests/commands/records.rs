//! `plimsoll topic produce` and `plimsoll topic consume`

use serde_json::{Value, json};

use super::shell::Shell;
use crate::disk_pressure::support::start;

#[tokio::test(flavor = "multi_thread")]
async fn records_are_read_back_as_they_were_written() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    shell
        .ok("plimsoll topic create t binary copy -c max.message.bytes=2000; plimsoll topic create keyed -p 3")
        .await;

    shell
        .ok("for codec in none gzip snappy lz4 zstd; do seq 500 | plimsoll topic produce t -z $codec; done")
        .await;
    shell.ok("cmp <(plimsoll topic consume t) <(for _ in 1 2 3 4 5; do seq 500; done)").await;
    assert_eq!(shell.ok("plimsoll topic consume t --from 7 -n 2").await, "8\n9\n");
    assert_eq!(shell.ok("plimsoll topic consume t --last 1").await, "500\n");
    assert_eq!(shell.ok("plimsoll topic consume t --from end").await, "");

    shell.ok(r"printf 'a\n\377\0' | plimsoll topic produce binary --format whole -k key -H h=v").await;
    shell.ok("echo gone: | plimsoll topic produce binary --key-separator : --tombstones").await;
    shell.ok("plimsoll topic consume binary --json | plimsoll topic produce copy --format json").await;
    let copied = shell.ok("plimsoll topic consume copy --json").await;
    let copied: Vec<Value> = copied.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(copied[0]["value_base64"], "YQr/AA==");
    assert_eq!(copied[0]["headers"], json!([{"key": "h", "value": "v"}]));
    assert_eq!([&copied[1]["key"], &copied[1]["value"]], [&json!("gone"), &Value::Null]);

    // Keys must be partitioned as by the Java client: "abc" to partition 0 of 3, and "a-little-bit-long-string" to
    // partition 2.
    shell.ok("printf '%s\\n' abc=1 a-little-bit-long-string=2 | plimsoll topic produce keyed --key-separator =").await;
    assert_eq!(shell.ok("plimsoll topic consume keyed -p 0 --key-separator :").await, "abc:1\n");
    assert_eq!(shell.ok("plimsoll topic consume keyed -p 2").await, "2\n");

    let partial =
        shell.fails("printf 'a:1\\nb\\n' | plimsoll topic produce copy --key-separator :", "line 2").await;
    assert!(partial.contains("Produced 1 record "), "{partial}");
    shell.fails("seq -s , 1000 | plimsoll topic produce copy", "MESSAGE_TOO_LARGE").await;
    shell.fails("echo a | plimsoll topic produce missing", "no such topic").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_prints_new_records_and_ends_when_its_pipe_closes() {
    let cluster = start(1).await;
    let shell = Shell::new(cluster.address(1));
    shell.ok("plimsoll topic create t").await;
    let follow = shell.ok("plimsoll topic consume t --follow | head -n 1");
    let write = async {
        loop {
            shell.ok("echo new | plimsoll topic produce t").await;
        }
    };
    tokio::select! {
        printed = follow => assert_eq!(printed, "new\n"),
        () = write => {}
    }
    cluster.stop().await;
}
