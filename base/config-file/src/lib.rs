//! Reads what configures a node or a client: a file of [`properties`], and the [`image_variables`] of a container.

pub mod image_variables;
pub mod properties;
