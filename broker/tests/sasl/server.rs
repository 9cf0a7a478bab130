//! A node with a SASL listener and a plain one, formatted with the users admin, alice and bob.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use broker::node::Node;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use security::sasl::{Http, HttpRequest, SaslClient};
use wire::client::Client;

pub(crate) use crate::wait::until;

const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
/// Properties that enable the authorizer. ANONYMOUS is a super user, because the node's internal connections use
/// it.
pub(crate) const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
    super.users=User:admin;User:ANONYMOUS\n";

pub(crate) struct Server(pub(crate) Node);

struct NoHttp;

impl Http for NoHttp {
    fn send(&self, _request: &HttpRequest) -> std::io::Result<Vec<u8>> {
        Err(std::io::ErrorKind::Unsupported.into())
    }
}

impl Server {
    /// Starts a node, formatting `directory` first if needed. Each user's password is its name.
    pub(crate) async fn start(directory: &Path, more: &str) -> Self {
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER
            listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0
            listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
            controller.quorum.voters=1@127.0.0.1:0\nlog.dirs={}\nlog.dir.ballast.bytes=0
            sasl.enabled.mechanisms=SCRAM-SHA-256\nconnection.failed.authentication.delay.ms=0\n{more}",
            directory.display()
        );
        if !directory.join("meta.properties").exists() {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, &text).unwrap();
            let users = ["admin", "alice", "bob"]
                .map(|name| format!("--add-scram=SCRAM-SHA-256=[name={name},password={name}]"));
            let mut format = Command::new(env!("CARGO_BIN_EXE_plimsoll"));
            let output =
                format.args(["format", "-t", "test", "-c"]).arg(file.path()).args(users).output().unwrap();
            assert!(output.status.success(), "{output:?}");
        }
        Self(Node::start(wire::properties::parse(text.as_bytes())).await.unwrap())
    }

    pub(crate) fn address(&self, listener: &str) -> SocketAddr {
        self.0.addresses().iter().find(|(name, _)| name == listener).unwrap().1
    }

    pub(crate) async fn connect(&self, listener: &str) -> Client {
        Client::connect(self.address(listener), "test").await.unwrap()
    }

    pub(crate) async fn user(&self, name: &str) -> Client {
        self.log_in(&format!("username={name} password={name}")).await.unwrap()
    }

    /// Authenticates with these JAAS options. Returns `None` if authentication fails.
    pub(crate) async fn log_in(&self, options: &str) -> Option<Client> {
        let text = format!("sasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={SCRAM} {options};");
        let login = SaslClient::new(
            &wire::properties::parse(text.as_bytes()),
            None,
            "sasl.mechanism",
            &(Arc::new(NoHttp) as _),
        );
        let client = self.connect("SASL_PLAINTEXT").await;
        client.call(SaslHandshakeRequest::default().with_mechanism("SCRAM-SHA-256".into())).await.unwrap();
        let (mut exchange, mut challenge) = (login.unwrap().begin("localhost"), bytes::Bytes::new());
        while let Some(message) = exchange.step(&challenge).unwrap() {
            let response = client
                .call(SaslAuthenticateRequest::default().with_auth_bytes(message.into()))
                .await
                .unwrap();
            challenge = (response.error_code == 0).then_some(response.auth_bytes)?;
        }
        Some(client)
    }
}
