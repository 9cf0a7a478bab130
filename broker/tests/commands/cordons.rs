//! A broker whose log directories are all cordoned.

use serde_json::json;

use super::shell::Shell;
use crate::cluster::until;
use crate::disk_pressure::support::start;

#[tokio::test(flavor = "multi_thread")]
async fn a_cordon_is_enforced_shown_and_ends_with_the_removal_of_its_broker() {
    let mut cluster = start(3).await;
    let shell = Shell::new(cluster.address(1));
    shell
        .ok("plimsoll topic create t --replicas 1,3; plimsoll config set broker/3 'cordoned.log.dirs=*'")
        .await;
    until("the controller knows of the cordon", async || {
        !shell.run("plimsoll topic create probe -r 3 --dry-run").await.status.success()
    })
    .await;

    shell.fails("plimsoll topic create u --replicas 3", "of broker 3 are cordoned").await;
    shell.fails("plimsoll partition move t-0 --replicas 2,3 --dry-run", "cordoned").await;
    let error = crate::disk_pressure::remedies::try_reassignment(&cluster, "t", Some(&[3, 1])).await;
    assert_eq!(error, kafka_protocol::ResponseError::InvalidReplicaAssignment.code());
    shell.fails("plimsoll broker drain 1 --dry-run", "drain both in one command").await;
    assert!(shell.ok("plimsoll broker list").await.contains("running, cordoned"));
    assert!(shell.ok("plimsoll status").await.contains("(cordoned)"));
    assert_eq!(shell.json("plimsoll status").await["brokers"][2]["directories"][0]["cordoned"], json!(true));

    shell.ok("plimsoll config unset broker/3 cordoned.log.dirs").await;
    let drained = shell.ok("plimsoll broker drain 3 --yes").await;
    assert!(drained.contains("To undo the change: plimsoll config unset"), "{drained}");
    cluster.stop_member(3).await;
    until("broker 3 is removed", async || shell.run("plimsoll broker remove 3 --yes").await.status.success())
        .await;
    cluster.start_member(3).await;
    until("the new broker 3 gets a replica", async || {
        shell.run("plimsoll topic create u -r 3").await.status.success()
    })
    .await;
    assert!(!shell.ok("plimsoll broker list").await.contains("cordoned"));
    cluster.stop().await;
}
