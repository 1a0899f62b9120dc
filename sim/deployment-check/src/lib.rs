//! A Kafka deployment, and the readers of the files that describe one.
//!
//! [`read()`] recognizes each file by its contents, and merges all of them into one [`Deployment`]. It reads properties
//! files, Strimzi's resources, Compose files, Spring Boot's configuration and Terraform's JSON.
//!
//! A reader works out which properties Kafka would get. It does not judge them: a scenario does that. What a reader
//! fills in becomes one of [`Deployment::assumptions`], and what it cannot know becomes a [`Gap`].
//!
//! [`check`] then works out what a failure does to a deployment, and which scenarios show the rest.

pub mod check;
mod compose;
mod detection;
mod keys;
mod model;
mod nodes;
mod properties;
mod reading;
mod refusal;
mod saved;
mod spring;
mod storage;
mod strimzi;
mod terraform;
#[cfg(test)]
mod tests;
mod tree;
mod variables;

pub use detection::may_describe_deployment;
pub use model::{
    Basis, Client, ClientRole, Deployment, Gap, Node, Origin, Partition, Platform, Setting, Settings, Storage, Topic,
};
pub use reading::{FileRole, InputFile, ReadOptions, Reading, read};
