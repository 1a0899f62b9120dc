//! What brokers and controllers share between accepting a connection and handling its requests.
//!
//! The [`server`] runs the handshake of the listener ([`node_security`]), which yields a principal. Each request
//! then gets a [`context`], which consults the [`authorizer`] and the [`quotas`]. Both kinds of node serve
//! [`describe_acls`] and [`describe_configs`].

pub mod authorizer;
pub mod conditions;
pub mod context;
pub mod describe_acls;
pub mod describe_configs;
pub mod event;
pub mod exposition;
pub mod log_levels;
pub mod metrics;
pub mod node_security;
pub mod quotas;
pub mod sasl_session;
pub mod server;
