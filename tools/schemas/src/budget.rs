//! Pure. The limit on the time, memory and stack of one operation.
//!
//! A short input can describe unbounded work: an array of 2^60 nulls has ten bytes, and thirty types that each use the
//! next one twice have a billion fields. So the code counts what it does, not what it was given.

use std::cell::Cell;

use serde_json::Value;

use crate::error::{Result, fail};

/// A step is one value or type that is visited, or this much text.
const BYTES_PER_STEP: usize = 32;
const STEPS_MAX: usize = 1_000_000;
/// Without optimization a level takes up to 12 KB of stack, and a thread has 2 MB.
const DEPTH_MAX: usize = 100;

/// Once a limit is exceeded every later call fails, so code that tries alternatives cannot overlook it.
pub(crate) struct Budget {
    steps: Cell<usize>,
    steps_max: usize,
    depth: Cell<usize>,
}

/// One level of a recursion, until it is dropped.
pub(crate) struct Level<'a>(&'a Budget);

impl Drop for Level<'_> {
    fn drop(&mut self) {
        if self.0.depth.get() <= DEPTH_MAX {
            self.0.depth.update(|depth| depth - 1);
        }
    }
}

impl Budget {
    pub fn new() -> Budget {
        Budget { steps: Cell::new(0), steps_max: STEPS_MAX, depth: Cell::new(0) }
    }

    pub fn for_example() -> Budget {
        Budget { steps_max: STEPS_MAX / 20, ..Budget::new() }
    }

    pub fn check(&self) -> Result<()> {
        if self.depth.get() > DEPTH_MAX {
            fail!("nested too deeply: the limit is {DEPTH_MAX} levels");
        }
        if self.steps.get() > self.steps_max {
            fail!("too large or too complex: the limit is {} steps", self.steps_max);
        }
        Ok(())
    }

    pub fn depth(&self) -> usize {
        self.depth.get()
    }

    pub fn spend(&self, steps: usize) -> Result<()> {
        self.steps.set(self.steps.get().saturating_add(steps));
        self.check()
    }

    pub fn spend_on_bytes(&self, bytes: usize) -> Result<()> {
        self.spend(bytes / BYTES_PER_STEP)
    }

    /// Pays for a visit or a copy of all of `value`.
    pub fn spend_on_value(&self, value: &Value) -> Result<()> {
        let _level = self.descend()?;
        match value {
            Value::String(text) => self.spend_on_bytes(text.len()),
            Value::Array(items) => items.iter().try_for_each(|item| self.spend_on_value(item)),
            Value::Object(entries) => entries.iter().try_for_each(|(key, value)| {
                self.spend_on_bytes(key.len())?;
                self.spend_on_value(value)
            }),
            Value::Null | Value::Bool(_) | Value::Number(_) => Ok(()),
        }
    }

    /// Takes one step, one level down.
    pub fn descend(&self) -> Result<Level<'_>> {
        self.check()?;
        self.depth.update(|depth| depth + 1);
        self.spend(1)?;
        Ok(Level(self))
    }
}
