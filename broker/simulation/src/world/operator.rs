//! What an operator does, with the real `plimsoll` commands.

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::{CreatePartitionsRequest, DeleteTopicsRequest, TopicName};

use super::health::OFFSETS;
use super::nodes::{DATA, list};
use super::{ADMIN, BROKER_PORT, OBSERVER, World, address, within};
use crate::clients::session::{Session, text};
use crate::os::process::{self, KILLED};
use crate::os::{self, MachineId, clock};
use crate::plan::{NodeId, Operation, Place, Quorum, Trigger};
use crate::{check, clients, programs};

/// An operator interrupts a command after this long.
const COMMAND_MS_MAX: u64 = 90_000;

impl World {
    /// Runs `plimsoll` with the words of `line`, and returns its output, or its errors.
    pub(super) async fn run(&self, machine: MachineId, line: &str) -> Result<String, String> {
        let process = programs::command(
            machine,
            ["plimsoll"].into_iter().chain(line.split_whitespace()).map(Into::into).collect(),
        );
        let exit_code = within(COMMAND_MS_MAX, process::ended(process)).await.unwrap_or(KILLED);
        let [stdout, stderr] = os::with(|kernel| {
            kernel.end_process(process, KILLED);
            let process = &kernel.processes[process];
            [&process.stdout, &process.stderr].map(|output| String::from_utf8_lossy(output).into_owned())
        });
        assert_ne!(exit_code, 2, "plimsoll {line}: {stderr}");
        let shown = if line.contains("--json") { "" } else { stdout.trim() };
        tracing::info!("plimsoll {:.150} exits with {exit_code}: {} {shown}", line, stderr.trim());
        if exit_code == 0 { Ok(stdout) } else { Err(stdout + &stderr) }
    }

    /// The brokers in random order, those without a fault first.
    pub(super) fn brokers(&self) -> Vec<NodeId> {
        let brokers = &self.plan.cluster.brokers;
        let mut brokers = self.draw(|random| random.sample(brokers, brokers.len()));
        brokers.sort_by_key(|broker| !self.health.borrow().is_undisturbed_since(*broker, clock::now_ms()));
        brokers
    }

    async fn run_against_cluster(&self, machine: MachineId, line: &str) -> Result<String, String> {
        let brokers =
            list(self.brokers().into_iter().map(|broker| format!("{}:{BROKER_PORT}", address(broker))));
        self.run(machine, &format!("{line} --broker {brokers}")).await
    }

    pub(super) async fn admin(&self, line: &str) -> Result<String, String> {
        self.run_against_cluster(ADMIN, line).await
    }

    pub(super) async fn set_up(&'static self) {
        clock::sleep(2000).await;
        if self.plan.cluster.quorum == Quorum::Grown {
            for node in 2..=self.plan.cluster.controllers {
                self.add_voter(node).await;
            }
        }
        for topic in 0..self.plan.topics.len() {
            while self.create_topic(topic).await.is_none() {
                clock::sleep(2000).await;
            }
        }
    }

    pub(super) async fn create_topic(&self, topic: usize) -> Option<()> {
        let topic = &self.plan.topics[topic];
        let replicas = topic
            .partitions
            .iter()
            .map(|replicas| format!(" --replicas {}", list(replicas.iter().map(ToString::to_string))));
        let settings = topic.settings.iter().map(|(key, value)| format!(" --config {key}={value}"));
        let options: String = replicas.chain(settings).collect();
        self.admin(&format!("topic create {} --if-not-exists{options}", topic.name)).await.ok().map(drop)
    }

    /// Gives a topic the partitions that a rebuild has not found.
    pub(super) async fn add_partitions(&self, session: &mut Session, topic: usize) {
        let topic = CreatePartitionsTopic::default()
            .with_name(session.topic_name(topic))
            .with_count(session.partitions(topic) as i32)
            .with_assignments(None);
        session
            .call(
                self.brokers()[0],
                CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000),
                3..=3,
                5000,
            )
            .await;
    }

    async fn add_voter(&self, node: NodeId) {
        while self
            .run_against_cluster(node, &format!("broker add-voter -c {}", programs::PROPERTIES))
            .await
            .is_err()
        {
            if self.voters().await.is_some_and(|voters| voters.contains(&node)) {
                break;
            }
            clock::sleep(5000).await;
        }
    }

    pub(super) async fn status(&self) -> Option<serde_json::Value> {
        let output = self.admin("status --json").await.unwrap_or_else(|output| output);
        serde_json::Deserializer::from_str(&output).into_iter().next()?.ok()
    }

    async fn voters(&self) -> Option<Vec<NodeId>> {
        let status = self.status().await?;
        let voters = status["quorum"]["voters"].as_array().filter(|voters| !voters.is_empty())?;
        voters.iter().map(|voter| Some(voter["id"].as_u64()? as NodeId)).collect()
    }

    pub(super) async fn free(&self, risk: &str) {
        for rules in &mut self.records.borrow_mut().rules {
            rules.has_size_limit |= risk == "oldest-records";
        }
        if self
            .admin(&format!("free --up-to {risk} --yes --wait 10s"))
            .await
            .is_ok_and(|output| output.contains("$ plimsoll"))
        {
            check::count("space freed by a command");
        }
    }

    pub(super) async fn operate(&'static self, operation: &Operation) -> Option<()> {
        match operation {
            Operation::Snapshot(target) => return self.take_snapshots(&self.resolve(*target)),
            Operation::JumpClocks { hours } => return self.jump_clocks(*hours).await,
            Operation::RestartClient(client) => {
                clients::restart(self, *client);
                return Some(());
            }
            _ => {}
        }
        let _disturbance = self.disturb(&[]);
        let admin = async |line: String| self.admin(&line).await.ok().map(drop);
        match operation {
            Operation::Move(place) => {
                let (topic, partition) = self.locate(*place)?;
                let count = self
                    .plan
                    .topics
                    .iter()
                    .find(|it| it.name == topic)
                    .map_or(3, |it| it.partitions[0].len());
                let replicas = self.draw(|random| random.sample(&self.plan.cluster.brokers, count));
                admin(format!(
                    "partition move {topic}-{partition} --yes --replicas {}",
                    list(replicas.iter().map(ToString::to_string))
                ))
                .await
            }
            Operation::MoveDirectory(place) => {
                let (topic, partition) = self.locate(*place)?;
                let node = self.draw(|random| random.pick_any(&self.assignment(*place)?.replicas))?;
                let (from, _) = self.find_log(node, &topic, partition)?;
                let to = self
                    .node(node, |node| node.log_mounts.clone())
                    .into_iter()
                    .find(|mount| self.disk(node, mount) != from)?;
                admin(format!("partition move {topic}-{partition} --yes --directory {node}=/{to}/{DATA}"))
                    .await
            }
            Operation::CancelMoves => admin("partition cancel --all".to_owned()).await,
            Operation::ElectPreferred => admin("partition elect --all --yes".to_owned()).await,
            Operation::ElectUnclean => {
                self.allow_every_loss();
                admin("partition elect --all --unclean --yes".to_owned()).await
            }
            Operation::Drain(target) => {
                let node = *self.resolve(*target).first()?;
                let mounts = self.node(node, |node| node.log_mounts.clone());
                let directory =
                    mounts.get(1).map(|mount| format!("--directory /{mount}/{DATA}")).unwrap_or_default();
                let drained = admin(format!("broker drain {node} {directory} --yes")).await;
                while admin(format!("config unset broker/{node} cordoned.log.dirs --yes")).await.is_none()
                    && !self.is_ending.get()
                {
                    clock::sleep(5000).await;
                }
                drained
            }
            Operation::Rebalance => admin("rebalance --yes".to_owned()).await,
            Operation::SetTopic { topic, key, value } => {
                admin(format!("config set topic/{} {key}={value} --yes", self.plan.topics[*topic].name)).await
            }
            Operation::SetCluster { key, value } => {
                admin(format!("config set cluster {key}={value} --yes")).await
            }
            Operation::Trim { topic, percent } => self.trim(*topic, *percent).await,
            Operation::Recreate(place) => {
                self.health.borrow_mut().last_deletion_ms = u64::MAX;
                let effect = self.recreate(*place).await;
                self.health.borrow_mut().last_deletion_ms = clock::now_ms();
                effect
            }
            Operation::RemoveVoter { node, returns_after_ms } => {
                self.remove_voter(*node, *returns_after_ms).await
            }
            Operation::ReturnDisk(node) => self.return_disk(*node).await,
            Operation::Snapshot(_) | Operation::JumpClocks { .. } | Operation::RestartClient(_) => None,
        }
    }

    async fn jump_clocks(&self, hours: u64) -> Option<()> {
        self.wait_for(&Trigger::Recovery).await;
        if !self.health.borrow().is_whole {
            return None;
        }
        clock::jump(hours * 3_600_000);
        self.retries.borrow_mut().unsettle();
        self.records.borrow_mut().retries_unsafe_ms = clock::now_ms();
        // The manual rules out restoring a snapshot that is older than the internal topics' `delete.retention.ms`.
        self.nodes.borrow_mut().values_mut().for_each(|node| node.snapshot = None);
        Some(())
    }

    /// Whether enough replicas have been in sync since `since_ms`. Otherwise one that is not may still be elected.
    fn has_min_isr(&self, (topic, index): (usize, usize), since_ms: u64) -> bool {
        let topic = &self.plan.topics[topic];
        let view = self.view.borrow();
        let Some(assignment) = view.partition(&topic.name, index) else {
            return false;
        };
        let in_sync = assignment
            .in_sync
            .iter()
            .filter(|node| self.health.borrow().is_undisturbed_since(**node, since_ms));
        in_sync.count()
            >= topic.setting("min.insync.replicas").parse().unwrap_or(1).min(assignment.replicas.len())
    }

    async fn trim(&self, topic: usize, percent: i64) -> Option<()> {
        let partition = (topic, self.draw(|random| random.index(self.plan.topics[topic].partitions.len())));
        let offset = self.records.borrow().known_end(partition) * percent / 100;
        if offset == 0 || !self.plan.topics[topic].setting("cleanup.policy").contains("delete") {
            return None;
        }
        let (began_ms, had_space) = (clock::now_ms(), self.health.borrow().full_disks == 0);
        self.records.borrow_mut().allow_trim(partition, offset);
        self.admin(&format!(
            "topic trim {} --offsets {}={offset} --yes",
            self.plan.topics[topic].name, partition.1
        ))
        .await
        .ok()?;
        // Without a free block, the new start is durable only from the next checkpoint that fits.
        if had_space && self.health.borrow().full_disks == 0 && self.has_min_isr(partition, began_ms) {
            self.records.borrow_mut().on_trimmed(partition, began_ms, offset);
        }
        self.health.borrow_mut().last_trim_ms = clock::now_ms();
        Some(())
    }

    async fn recreate(&'static self, place: Place) -> Option<()> {
        let (topic, _) = self.locate(place)?;
        self.allow_loss(&topic);
        self.allow_loss(OFFSETS);
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![TopicName(text(&topic))])
            .with_timeout_ms(5000);
        let response =
            Session::new(self, OBSERVER, None).call(self.brokers()[0], request, 5..=5, 5000).await?;
        response.responses.first().filter(|it| it.error_code == 0)?;
        // Clients create an internal topic again by using it.
        match place {
            Place::Partition(topic, _) => self.create_topic(topic).await,
            Place::CoordinatorOf(_) => Some(()),
        }
    }

    async fn remove_voter(&'static self, node: NodeId, returns_after_ms: Option<u64>) -> Option<()> {
        for _ in 0..5 {
            let _ = self.admin(&format!("broker remove-voter {node} --yes")).await;
            if self.voters().await.is_none_or(|voters| voters.contains(&node)) {
                clock::sleep(10_000).await;
                continue;
            }
            if let Some(duration_ms) = returns_after_ms {
                clock::sleep(duration_ms).await;
                within(COMMAND_MS_MAX, self.add_voter(node)).await?;
            } else if !self.plan.cluster.brokers.contains(&node) {
                self.node(node, |node| node.is_retired = true);
                self.stop(node).await;
            }
            return Some(());
        }
        None
    }
}
