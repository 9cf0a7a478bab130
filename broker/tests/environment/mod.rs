//! Tests real `plimsoll` processes under address changes, cloned disks, signals and shared resource limits.

mod displaced_files;
mod dynamic_quorum;
mod lagging_metadata;
mod limits;
mod open_files;
mod overload;
mod restarts;
mod second_process;
mod systemd;

use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::protocol::StrBytes;
use serde_json::Value;

use crate::monitoring::process::Process;
use crate::wait::until;

const BOTH: &str = "broker,controller";

async fn create_topic(node: &Process, name: &str, replicas: i16) {
    let topic = CreatableTopic::default()
        .with_name(StrBytes::from_string(name.to_owned()).into())
        .with_num_partitions(1)
        .with_replication_factor(replicas);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000);
    until(&format!("{name} is created"), async || {
        let response = node.client().await.call(request.clone()).await;
        response.is_ok_and(|response| [0, 36].contains(&response.topics[0].error_code))
    })
    .await;
}

fn has_problem(status: &Value, text: &str) -> bool {
    status["problems"].as_array().unwrap().iter().any(|problem| problem.as_str().unwrap().contains(text))
}
