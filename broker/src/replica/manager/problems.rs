//! The conditions of a broker's logs that need an operator.

use storage::Stray;

use super::ReplicaManager;

impl ReplicaManager {
    /// Describes each condition that holds now.
    pub(crate) fn problems(&self) -> impl Iterator<Item = String> + use<> {
        [self.needed_strays(), self.lack_of_memory()].into_iter().flatten()
    }

    /// The strays that clients miss: they may have the only copy of an existing partition's records, or they keep
    /// an internal topic from being created.
    fn needed_strays(&self) -> Option<String> {
        if !*self.ready.borrow() {
            return None;
        }
        let me = self.node_id();
        let image = std::sync::Arc::clone(&self.metadata.borrow().image);
        let is_needed = |stray: &Stray| {
            let name = &stray.partition;
            let Some(topic) = image.topic(name.topic.as_str()) else { return name.topic.is_internal() };
            let is_elsewhere =
                topic.partitions.get(&name.partition).is_some_and(|it| !it.replicas.contains(&me));
            is_elsewhere && stray.has_records && stray.topic_id == Some(topic.id)
        };
        let strays = self.logs.strays(is_needed);
        Some(format!(
            "broker {me} has stray logs whose records the cluster may lack, such as {} ({} in all); adopt or delete \
             them with `plimsoll log-dirs`",
            strays.first()?.path.display(),
            strays.len()
        ))
    }
}
