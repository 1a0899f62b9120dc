//! Tests of the controller quorum, on real sockets and files and in simulation: acknowledged changes are never lost.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod real;
mod simulated;
mod support;
