//! What brokers and controllers share between accepting a connection and handling its requests.
//!
//! A connection passes the [`handshake`] of its listener ([`node_security`]), which yields a principal. Each request
//! then gets a [`context`], which consults the [`authorizer`] and the [`quotas`].

pub mod authorizer;
pub mod context;
pub mod handshake;
pub mod node_security;
pub mod pending;
pub mod quotas;
pub mod sasl_session;
