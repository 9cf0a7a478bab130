//! Checks that a node refuses to start if its authorizer class is unknown or its `meta.properties` is empty, and
//! that the error names the cause.

use anyhow::ensure;

use crate::clients::operator::NewTopic;
use crate::cluster::Layout;
use crate::scenario::{ORDERS, Scenario, TestContext, Tier};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "refused-starts",
    shows: "An authorizer that is not enforced and an empty meta.properties stop start-up with a message that names them, and cost no record.",
    tier: Tier::Default,
    play: run,
};

const AUTHORIZER: &str = "authorizer.class.name";

fn run(context: &TestContext) -> anyhow::Result<()> {
    let mut cluster = context.cluster(&Layout::new(1, 1))?;
    context.create(&cluster, &NewTopic::new(ORDERS, vec![vec![1]]))?;
    let written = context.write(&cluster, ORDERS, 50)?;
    context.stop(&mut cluster, 1)?;

    let authorizer = cluster.node(1)?.setting(AUTHORIZER);
    cluster.node(1)?.configure(AUTHORIZER, Some("com.example.UnknownAuthorizer"))?;
    context.start_is_refused(&mut cluster, 1, AUTHORIZER)?;
    cluster.node(1)?.configure(AUTHORIZER, authorizer.as_deref())?;

    context.step("empty every meta.properties", || {
        cluster
            .node(1)?
            .disks()
            .try_for_each(|disk| disk.shell("cp meta.properties saved && : >meta.properties"))
    })?;
    let message = context.start_is_refused(&mut cluster, 1, "meta.properties")?;
    ensure!(!message.contains("random-uuid"), "it recommends a new cluster id: {message}");
    context.step("restore them", || {
        cluster.node(1)?.disks().try_for_each(|disk| disk.shell("mv saved meta.properties"))
    })?;
    context.start(&mut cluster, 1)?;
    context.verify_from_zero(&cluster, written)?;
    context.finish(&cluster)
}
