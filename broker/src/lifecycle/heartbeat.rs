//! BrokerHeartbeat version 2 (KIP-1066). The kafka-protocol crate knows only version 1, so the new field is
//! handled as an unknown tagged field.

use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, Request, VersionRange};

use wire::ids::DirectoryId;
use wire::records::schema::{Field, Layout};

use crate::network::{ErrorCodes, Subject};

/// The newest version that kafka-protocol knows.
const KNOWN: i16 = 1;

/// The tag of the field that lists the cordoned directories.
const CORDONED: i32 = 1;
const WITH_CORDONED: Layout = Layout { version: 2, flexible: true };

/// A heartbeat request of any version up to 2.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct BrokerHeartbeat(pub(crate) BrokerHeartbeatRequest);

/// The response, which is the same in versions 1 and 2.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct BrokerHeartbeatReply(pub(crate) BrokerHeartbeatResponse);

impl BrokerHeartbeat {
    /// Adds the cordoned directories, if they are known. A controller that supports only version 1 ignores
    /// them.
    pub(crate) fn new(mut request: BrokerHeartbeatRequest, cordoned: Option<Vec<DirectoryId>>) -> Self {
        if cordoned.is_some() {
            let mut field = Vec::new();
            cordoned.encode(WITH_CORDONED, &mut field);
            request.unknown_tagged_fields.insert(CORDONED, field.into());
        }
        Self(request)
    }
}

macro_rules! newer {
    ($($name:ident($inner:ident)),*) => {$(
        impl Message for $name {
            const VERSIONS: VersionRange = VersionRange { min: 0, max: 2 };
            const DEPRECATED_VERSIONS: Option<VersionRange> = None;
        }

        impl HeaderVersion for $name {
            fn header_version(version: i16) -> i16 {
                $inner::header_version(version.min(KNOWN))
            }
        }

        impl Encodable for $name {
            fn encode<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> anyhow::Result<()> {
                self.0.encode(buf, version.min(KNOWN))
            }

            fn compute_size(&self, version: i16) -> anyhow::Result<usize> {
                self.0.compute_size(version.min(KNOWN))
            }
        }

        impl Decodable for $name {
            fn decode<B: ByteBuf>(buf: &mut B, version: i16) -> anyhow::Result<Self> {
                $inner::decode(buf, version.min(KNOWN)).map(Self)
            }
        }
    )*};
}

newer!(BrokerHeartbeat(BrokerHeartbeatRequest), BrokerHeartbeatReply(BrokerHeartbeatResponse));

impl Request for BrokerHeartbeat {
    const KEY: i16 = BrokerHeartbeatRequest::KEY;
    type Response = BrokerHeartbeatReply;
}

impl ErrorCodes for BrokerHeartbeatReply {
    fn each_error<'a>(&'a self, visit: &mut impl FnMut(i16, Subject<'a>)) {
        self.0.each_error(visit);
    }
}
