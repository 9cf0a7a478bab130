//! Benchmarks the controller's processing time and the metadata image's memory use at increasing partition counts. It
//! runs without logs or a quorum.
#![allow(clippy::unwrap_used, reason = "a benchmark fails by panicking")]

use std::time::{Duration, Instant};

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::*;
use metadata::controller::{self, Draft, Rules, Sessions};
use metadata::image::ConfigResource;
use metadata::{MetadataImage, SUPPORTED_FEATURES};
use uuid::Uuid;
use wire::ids::{BrokerId, Offset};

const BROKERS: i32 = 10;
const TOPIC_PARTITIONS: i32 = 100;
/// The id of an extra broker that hosts only one topic, so its partition count is the same at every cluster size.
const SMALL: i32 = BROKERS + 1;
const ROUNDS: usize = 5;

struct Defaults;

impl Rules for Defaults {
    fn check(&self, _: &ConfigResource, _: &str, _: &str) -> Result<(), String> {
        Ok(())
    }

    fn topic_config(&self, _: &MetadataImage, _: &str, _: &str) -> Option<String> {
        None
    }

    fn default(&self, _: &ConfigResource, _: &str) -> Option<String> {
        None
    }

    fn topic_size(&self) -> (i32, i16) {
        (TOPIC_PARTITIONS, 3)
    }
}

struct Controller {
    image: MetadataImage,
    end: Offset,
    sessions: Sessions,
}

impl Controller {
    fn decide(&mut self, decide: impl FnOnce(&mut Draft<'_>)) {
        let mut draft =
            Draft::new(self.image.clone(), self.end, &mut self.sessions, &Defaults, Duration::ZERO);
        decide(&mut draft);
        (self.image, self.end) = (draft.image().clone(), draft.next_offset());
    }

    fn join(&mut self, id: i32) {
        let features = SUPPORTED_FEATURES.iter().map(|(name, levels)| {
            broker_registration_request::Feature::default()
                .with_name((*name).into())
                .with_max_supported_version(*levels.end())
        });
        let registration = BrokerRegistrationRequest::default()
            .with_broker_id(id.into())
            .with_incarnation_id(Uuid::new_v4())
            .with_features(features.collect())
            .with_log_dirs(vec![Uuid::new_v4()]);
        self.decide(|draft| {
            let epoch = controller::register(draft, registration).unwrap();
            let heartbeat = BrokerHeartbeatRequest::default()
                .with_broker_id(id.into())
                .with_broker_epoch(epoch.0)
                .with_current_metadata_offset(epoch.0);
            controller::heartbeat(draft, &heartbeat).unwrap();
        });
    }

    fn create(&mut self, name: String, assignments: Vec<CreatableReplicaAssignment>) {
        let topic = CreatableTopic::default()
            .with_name(TopicName(name.into()))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(assignments);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        self.decide(|draft| drop(controller::create_topics(draft, request)));
    }

    /// Measures the median time to generate the records that fence a broker. The records are discarded.
    fn fence_ms(&mut self, id: i32) -> f64 {
        median_ms(|| {
            let mut draft =
                Draft::new(self.image.clone(), self.end, &mut self.sessions, &Defaults, Duration::ZERO);
            draft.fence(BrokerId(id));
            assert!(draft.records().len() > TOPIC_PARTITIONS as usize);
        })
    }
}

fn elapsed_ms(work: impl FnOnce()) -> f64 {
    let started = Instant::now();
    work();
    started.elapsed().as_secs_f64() * 1e3
}

fn median_ms(mut work: impl FnMut()) -> f64 {
    let mut times = [0.0; ROUNDS].map(|_| elapsed_ms(&mut work));
    times.sort_by(f64::total_cmp);
    times[ROUNDS / 2]
}

fn resident_mib() -> f64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.split_whitespace().next().unwrap().parse::<f64>().unwrap() / 1024.0
}

fn measure(partitions: i32) {
    let sessions = Sessions::new(Duration::from_secs(9));
    let mut controller = Controller { image: MetadataImage::default(), end: Offset(0), sessions };
    controller.decide(controller::bootstrap);
    (1..=BROKERS).for_each(|id| controller.join(id));
    let before_mib = resident_mib();
    let create_ms = elapsed_ms(|| {
        (0..partitions / TOPIC_PARTITIONS)
            .for_each(|number| controller.create(format!("t{number}"), Vec::new()));
    });
    let image_mib = resident_mib() - before_mib;
    controller.join(SMALL);
    let assignment = |index| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids([SMALL, 1, 2].map(Into::into).to_vec())
    };
    controller.create("small".to_owned(), (0..TOPIC_PARTITIONS).map(assignment).collect());
    let (fence_ms, fence_small_ms) = (controller.fence_ms(1), controller.fence_ms(SMALL));
    let replay_ms = median_ms(|| {
        let mut image = MetadataImage::default();
        controller.image.to_records().for_each(|record| image.apply(record));
    });
    println!(
        "| {partitions} | {create_ms:.1} | {image_mib:.1} | {replay_ms:.1} | {fence_ms:.1} | {fence_small_ms:.2} |"
    );
}

/// Measures each partition count in a fresh process, so that reuse of freed memory does not skew the results.
fn main() {
    if let Some(partitions) = std::env::args().nth(1).and_then(|argument| argument.parse().ok()) {
        return measure(partitions);
    }
    println!(
        "| partitions | create, ms | image, MiB | replay a snapshot, ms | fence 1 of {BROKERS} brokers, ms \
         | fence a broker with {TOPIC_PARTITIONS} partitions, ms |\n|---:|---:|---:|---:|---:|---:|"
    );
    for partitions in ["10000", "100000", "1000000"] {
        let mut child = std::process::Command::new(std::env::current_exe().unwrap());
        assert!(child.arg(partitions).status().unwrap().success());
    }
}
