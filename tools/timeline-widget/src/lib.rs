//! The timeline of a cluster in a browser: lanes with leaders, ISRs, high watermarks and faults, and an event log.
//!
//! The simulator's `report.html` and the console both draw it, and so share these assets.

/// Defines the classes `Recording`, `Plot` and `Timeline`.
pub const SCRIPT: &str = concat!(include_str!("plot.js"), include_str!("timeline.js"));
/// The colours, for a light and a dark theme, and the rules for the elements that the script creates.
pub const STYLE: &str = include_str!("timeline.css");
