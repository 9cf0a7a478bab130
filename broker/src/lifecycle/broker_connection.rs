//! A persistent connection to another broker, at the address in that broker's current registration.
//!
//! The connection is replaced when the broker's address changes, even if the old connection still works. After a
//! restore from backup, for example, the original broker may still respond at the old address.

use std::sync::Arc;

use wire::client::{Client, ConnectError};
use wire::ids::BrokerId;

use crate::network::Connector;

type Address = (String, u16);

/// A lazily opened connection to another broker, with the address that it was made to.
#[derive(Debug, Default)]
pub(crate) struct BrokerConnection(Option<(Address, Arc<Client>)>);

impl BrokerConnection {
    /// The connection, if it is open and was made to `address`.
    pub(crate) fn get(&self, address: &Address) -> Option<Arc<Client>> {
        let (dialled, client) = self.0.as_ref()?;
        (dialled == address && !client.is_closed()).then(|| Arc::clone(client))
    }

    /// Returns the connection to `address`, connecting if needed. A connection to a previous address closes once
    /// its in-flight requests finish.
    pub(crate) async fn get_or_connect(
        &mut self,
        connector: &Connector,
        broker: BrokerId,
        address: Address,
        client_id: &str,
    ) -> Result<Arc<Client>, ConnectError> {
        if let Some(client) = self.get(&address) {
            return Ok(client);
        }
        self.close();
        let client = Arc::new(connector.connect_to(broker, address.clone(), client_id).await?);
        self.0 = Some((address, Arc::clone(&client)));
        Ok(client)
    }

    pub(crate) fn close(&mut self) {
        self.0 = None;
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;
    use tokio::task::JoinHandle;
    use wire::frame::FrameReader;
    use wire::request::{RequestHeader, encode_response};

    use super::*;

    /// Starts a mock broker that serves ApiVersions on one connection. It returns `number` as the throttle time, so
    /// that a test can tell which mock responded.
    async fn serve(number: i32) -> (Address, JoinHandle<()>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = ("127.0.0.1".to_owned(), listener.local_addr().unwrap().port());
        let serving = tokio::spawn(async move {
            let (reader, mut writer) = listener.accept().await.unwrap().0.into_split();
            let mut frames = FrameReader::new(reader, 1000);
            let response = ApiVersionsResponse::default().with_throttle_time_ms(number);
            while let Ok(Some(mut frame)) = frames.next().await {
                let header = RequestHeader::take(&mut frame).unwrap();
                let frame = encode_response::<ApiVersionsRequest>(
                    header.correlation_id,
                    header.api_version,
                    &response,
                );
                writer.write_all(&frame.unwrap()).await.unwrap();
            }
        });
        (address, serving)
    }

    #[tokio::test]
    async fn a_working_connection_is_replaced_when_the_address_changes() {
        let (old, old_server) = serve(1).await;
        let (new, _new_server) = serve(2).await;
        let connector = Connector::default();
        let mut connection = BrokerConnection::default();

        for (address, number) in [(&old, 1), (&old, 1), (&new, 2), (&new, 2)] {
            let client =
                connection.get_or_connect(&connector, BrokerId(1), address.clone(), "test").await.unwrap();
            let response = client.call_at(ApiVersionsRequest::default(), 3).await.unwrap();
            assert_eq!(response.throttle_time_ms, number);
        }
        old_server.await.unwrap();
    }
}
