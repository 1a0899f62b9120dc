//! Integration tests of brokers and controllers in a simulated cluster, through the Kafka protocol.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod acls;
mod admin;
mod administration;
mod authentication;
mod authorization;
mod bounds;
mod configs;
mod connections;
mod data;
mod group_lag;
mod groups;
mod hung_disks;
mod limits;
mod listeners;
mod logs;
mod members;
mod names;
mod neighbours;
mod quorum;
mod quotas;
mod read_replicas;
mod removed_segments;
mod responses;
mod restarts;
mod share_coordinator;
mod share_delivery;
mod share_groups;
mod streams_groups;
mod support;
mod tiering;
mod transaction_coordinator;
mod transactions;
mod unsupported_features;
