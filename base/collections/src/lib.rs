//! [`SortedMap`] and [`SortedSet`], the ordered collections of the workspace. They have the interface of the standard
//! library's B-trees, and compile to a fraction of their code.
//!
//! Simulated code cannot use hash tables, whose order is random, so gregor has about 600 types of ordered collections.
//! The compiler generates a B-tree for each, and a sort for each iterator that is collected into one, which was a
//! quarter of the program and of its build time. These collections are a list of short sorted vectors instead, like
//! Python's `sortedcontainers`. A lookup is a binary search. A change moves at most 128 entries, and one change in 64
//! or more also moves a part of the list, which has 24 bytes for about every 64 entries.
//!
//! An empty collection holds no memory. A range whose start is after its end is empty.

mod chunks;
pub mod iter;
mod map;
mod serialization;
mod set;
#[cfg(test)]
mod tests;

pub use map::{Entry, SortedMap};
pub use set::SortedSet;
