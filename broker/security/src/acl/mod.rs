//! Access control lists, with the semantics of Kafka's `StandardAuthorizer`.
