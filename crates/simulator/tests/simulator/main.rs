//! End-to-end tests of the program `gregor-sim`, and the built-in scenarios. They mostly compute.

#![allow(clippy::disallowed_methods, reason = "these tests use real files and processes")]

mod check;
mod commands;
mod scenarios;
mod search;
