//! Pure. A value of a config that follows from the state of a run, as in `set orders retention.bytes=boundary(50%)-1`.
//!
//! A *boundary* is a value at which a key begins to affect something that exists, such as the size of an ISR for
//! `min.insync.replicas`. `sim/src/world/boundaries.rs` finds them when the step starts.

use std::fmt;

/// One of the boundaries of a key, or a value next to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Boundary {
    /// Which one, from 0 for the lowest to 100 for the highest.
    pub percent: u8,
    /// What is added to it, in the unit of the key.
    pub offset: i64,
}

impl Boundary {
    /// Parses `boundary(50%)-1`. Returns `None` for any other value of a config.
    pub fn parse(value: &str) -> Option<Self> {
        let (percent, offset) = value.strip_prefix("boundary(")?.split_once("%)")?;
        let percent = percent.parse().ok().filter(|percent| *percent <= 100)?;
        Some(Self { percent, offset: offset.parse().ok()? })
    }

    /// Returns the value among these boundaries, or `None` if there is none.
    pub fn among(self, mut boundaries: Vec<i64>) -> Option<i64> {
        boundaries.sort_unstable();
        let index = boundaries.len() * usize::from(self.percent) / 101;
        Some(boundaries.get(index)?.saturating_add(self.offset))
    }
}

impl fmt::Display for Boundary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "boundary({}%){:+}", self.percent, self.offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boundary_selects_by_rank_and_adds_its_offset() {
        for (text, value) in [("boundary(0%)-1", 9), ("boundary(50%)+0", 20), ("boundary(100%)+1", 31)] {
            let boundary = Boundary::parse(text).unwrap();
            assert_eq!(boundary.to_string(), text);
            assert_eq!(boundary.among(vec![30, 10, 20]), Some(value));
            assert_eq!(boundary.among(Vec::new()), None);
        }
        assert_eq!(["1000", "boundary(101%)+0", "boundary(5%)"].map(Boundary::parse), [None; 3]);
    }
}
