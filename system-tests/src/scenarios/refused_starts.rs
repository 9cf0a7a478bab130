//! Checks that a node refuses to start if its authorizer class is unknown or its `meta.properties` is empty, and
//! that the error names the cause.

use anyhow::ensure;

use super::shared::start;
use crate::cluster::tail;
use crate::engine::{Run, Scenario, TestContext, Tier};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "refused-starts",
    shows: "An authorizer that is not enforced and an empty meta.properties stop start-up with a message that names them, and cost no record.",
    tier: Tier::Default,
    play: run,
};

const AUTHORIZER: &str = "authorizer.class.name";

const PLAN: &str = "
    cluster = { nodes = 1, directory_size = '64MiB' }
    topic = [{ name = 'orders' }]
    producer = [{ topic = 'orders', rate = 500, record_size = '4KiB' }]
    step = [
      { wait = 'progress', topic = 'orders', records = 50 },
      { do = 'stop-producer', topic = 'orders' },
      { do = 'stop', node = 1 },
    ]";

fn run(context: &TestContext) -> anyhow::Result<()> {
    Run::parse(PLAN)?.run_and(context, |session| {
        let authorizer = session.cluster().find(1)?.setting(AUTHORIZER);
        session.act("name an unknown authorizer", |cluster| {
            cluster.node(1)?.configure(AUTHORIZER, Some("com.example.UnknownAuthorizer"))
        })?;
        session.step(&format!("do = 'start-refused', node = 1, contains = '{AUTHORIZER}'"))?;
        session.act("undo that", |cluster| cluster.node(1)?.configure(AUTHORIZER, authorizer.as_deref()))?;

        let on_every_disk =
            |script| format!("do = 'run-on-disk', node = 1, directory = 'all', command = '{script}'");
        session.step(&on_every_disk("cp meta.properties saved && : >meta.properties"))?;
        session.step("do = 'start-refused', node = 1, contains = 'meta.properties'")?;
        let message = tail(&session.cluster().find(1)?.log(), 8);
        ensure!(!message.contains("random-uuid"), "it recommends a new cluster id: {message}");
        session.step(&on_every_disk("mv saved meta.properties"))?;
        start(session, 1)
    })
}
