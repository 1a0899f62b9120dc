//! Tests that need whole simulated runs, and therefore link the optimised crate.

mod chains;
mod explanations;
mod fault_effects;
mod first_violation;
mod guarantees;
mod logs;
mod open_questions;
mod racks;
mod state;
mod tiers;
