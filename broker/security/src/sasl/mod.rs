//! SASL mechanisms as state machines, for servers and clients.
