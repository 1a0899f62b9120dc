//! Runs the code that needs threads in many orders of its threads. `tests/threads/README.md` explains how.

mod change_tracker;
mod disk_lock;
mod hand_off;
mod lock;
mod schedules;
