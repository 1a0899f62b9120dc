//! Sends one admin request, with or without retries.
//!
//! The generic functions are compiled for each API, so they leave connecting and backing off to boxed futures, which
//! are compiled once.

use super::{ATTEMPT_TIMEOUT, Admin, back_off, coordinators::CONNECT_TIMEOUT};
use crate::{ClientError, cluster::ConnectionPurpose, connection::Connection};
use protocol::{ids::BrokerId, messages::Request};
use runtime::time::{self, Instant};
use std::{pin::Pin, time::Duration};

type BoxedStep<'a, T> = Pin<Box<dyn Future<Output = Result<T, ClientError>> + Send + 'a>>;

/// The broker that receives a request.
#[derive(Clone, Copy)]
pub(super) enum Destination {
    /// Each attempt may go to another broker. With bootstrap controllers, it goes to the active one.
    AnyBroker,
    /// This broker, which has until the deadline to accept a connection.
    Broker(BrokerId),
    /// This broker, which has only [`CONNECT_TIMEOUT`], because another one takes over if it has failed.
    Coordinator(BrokerId),
}

impl Admin {
    /// Sends a request to any broker. Retries retriable failures, possibly on another broker, until the deadline.
    pub(super) async fn call<R: Request + Clone>(
        &self,
        request: &R,
        deadline: Instant,
    ) -> Result<R::Response, ClientError> {
        self.call_with(Destination::AnyBroker, |_| request.clone(), deadline).await
    }

    /// Sends a request to `broker`. Retries retriable failures until the deadline.
    pub(super) async fn call_broker<R: Request + Clone>(
        &self,
        broker: BrokerId,
        request: &R,
        deadline: Instant,
    ) -> Result<R::Response, ClientError> {
        self.call_with(Destination::Broker(broker), |_| request.clone(), deadline).await
    }

    /// Sends the request that `make` builds for the negotiated version, with retries.
    pub(super) async fn call_with<R: Request>(
        &self,
        destination: Destination,
        make: impl Fn(i16) -> R,
        deadline: Instant,
    ) -> Result<R::Response, ClientError> {
        let mut failures = 0u32;
        loop {
            let error = match self.call_once(destination, &make, deadline).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            wait_for_retry(error, deadline, &mut failures).await?;
        }
    }

    /// Like [`Self::call_with`]. Sets `may_be_applied` if an attempt fails that may have reached its broker.
    pub(super) async fn call_change<R: Request>(
        &self,
        destination: Destination,
        make: impl Fn(i16) -> R,
        deadline: Instant,
        may_be_applied: &mut bool,
    ) -> Result<R::Response, ClientError> {
        let mut failures = 0u32;
        loop {
            let error = match self.call_once(destination, &make, deadline).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            *may_be_applied |= !error.is_unsent();
            wait_for_retry(error, deadline, &mut failures).await?;
        }
    }

    /// Makes a single attempt, without retries.
    pub(super) async fn call_once<R: Request>(
        &self,
        destination: Destination,
        make: &impl Fn(i16) -> R,
        deadline: Instant,
    ) -> Result<R::Response, ClientError> {
        let connection = self.connect(destination, deadline).await?;
        let version = connection.version_of::<R>()?;
        let timeout = (deadline - time::now()).min(ATTEMPT_TIMEOUT);
        connection.call_at_or_close(version, &make(version), timeout).await
    }

    fn connect(&self, destination: Destination, deadline: Instant) -> BoxedStep<'_, Connection> {
        Box::pin(async move {
            let remaining = deadline - time::now();
            let connecting = async {
                match destination {
                    Destination::AnyBroker if self.cluster.is_of_controllers() => {
                        self.cluster.refresh().await?;
                        let none = || ClientError::NoBroker { last: "the quorum has no active controller".to_owned() };
                        let active = self.cluster.view().controller().ok_or_else(none)?;
                        self.connection_to(active, remaining.min(CONNECT_TIMEOUT)).await
                    }
                    Destination::AnyBroker => self.cluster.any_connection(remaining).await,
                    Destination::Broker(broker) => self.connection_to(broker, remaining).await,
                    Destination::Coordinator(broker) => {
                        self.connection_to(broker, remaining.min(CONNECT_TIMEOUT)).await
                    }
                }
            };
            let timed_out = |_| ClientError::NoBroker { last: "timed out waiting for a connection".to_owned() };
            time::timeout_at(deadline, connecting).await.map_err(timed_out)?
        })
    }

    async fn connection_to(&self, broker: BrokerId, remaining: Duration) -> Result<Connection, ClientError> {
        // The broker's address comes from the metadata, which may be missing or stale.
        match self.cluster.connection(broker, ConnectionPurpose::General, remaining).await {
            Err(error @ ClientError::NoBroker { .. }) => {
                self.cluster.refresh().await?;
                Err(error)
            }
            connected => connected,
        }
    }
}

/// Sleeps until the next attempt. Returns `error` if it is not retriable, or if no time remains.
fn wait_for_retry(error: ClientError, deadline: Instant, failures: &mut u32) -> BoxedStep<'_, ()> {
    Box::pin(async move {
        if !error.is_retriable() {
            return Err(error);
        }
        tracing::debug!(%error, failures = *failures, "retrying admin request");
        if back_off(deadline, failures).await { Ok(()) } else { Err(error) }
    })
}
