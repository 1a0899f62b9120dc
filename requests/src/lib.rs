//! What brokers and controllers share when they handle a request: its [`context`], with the principal and the throttle
//! time, and the [`authorizer`].

pub mod authorizer;
pub mod context;
