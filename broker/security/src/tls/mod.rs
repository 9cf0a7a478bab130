//! Key stores, TLS configurations, and principals from certificates.
