//! Determinism canaries: sources of nondeterminism that are injected one at a time to verify that the determinism check
//! detects them.
//!
//! The simulator neutralizes some of these sources: each run has its own process, and with `--cfg madsim` the C library's
//! time and entropy are intercepted. Such canaries are *contained*, and the trace hashes must stay equal.

use crate::{
    observe::{self, Digest, Event},
    simulation::{now_ns, sleep_until_ns},
    task,
};
use std::{
    collections::hash_map::RandomState,
    fs::File,
    future::{Future, ready},
    hash::BuildHasher,
    io::Read,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

type Leak = Pin<Box<dyn Future<Output = u64> + Send>>;

/// A source of nondeterminism that can be injected into a run.
pub struct Canary {
    /// The name used on the command line.
    pub name: &'static str,
    /// A description of the source.
    pub about: &'static str,
    /// Whether the simulator neutralizes the source, so that two runs must still have the same trace.
    pub contained: bool,
    leak: fn() -> Leak,
}

/// The number of times a canary is sampled, at intervals of `INTERVAL_NS`.
const SAMPLES: u64 = 20;
const INTERVAL_NS: u64 = 50_000_000;

/// All canaries.
pub const ALL: &[Canary] = &[
    Canary {
        name: "raw-clock",
        about: "the host clock, read by a raw system call",
        // rustix bypasses the C library only on Linux.
        contained: !cfg!(target_os = "linux"),
        leak: || value(|| rustix::time::clock_gettime(rustix::time::ClockId::Monotonic).tv_nsec as u64),
    },
    Canary {
        name: "raw-entropy",
        about: "host entropy, read from /dev/urandom",
        contained: false,
        leak: || {
            value(|| {
                let mut bytes = [0u8; 8];
                let read = File::open("/dev/urandom").and_then(|mut device| device.read_exact(&mut bytes));
                read.expect("every Unix host has /dev/urandom");
                u64::from_le_bytes(bytes)
            })
        },
    },
    Canary {
        name: "pointer-order",
        about: "a heap address",
        contained: false,
        leak: || value(|| &raw const *Box::new(7u64) as u64 >> 12),
    },
    Canary {
        name: "environment",
        about: "the environment variables",
        contained: false,
        leak: || value(|| std::env::vars().count() as u64),
    },
    Canary {
        name: "working-directory",
        about: "the working directory",
        contained: false,
        leak: || value(|| std::env::current_dir().map_or(0, |path| path.as_os_str().len() as u64)),
    },
    Canary {
        name: "process-id",
        about: "the process id",
        contained: false,
        leak: || value(|| u64::from(std::process::id())),
    },
    Canary { name: "thread", about: "an OS thread", contained: false, leak: || value(spawn_thread) },
    Canary {
        name: "instant",
        about: "the C library's clock",
        contained: cfg!(madsim),
        #[allow(clippy::disallowed_methods, clippy::disallowed_types)]
        leak: || value(|| std::time::SystemTime::now().elapsed().map_or(0, |since| since.as_nanos() as u64)),
    },
    Canary {
        name: "hash-order",
        about: "the random keys of a hash map",
        contained: cfg!(madsim),
        leak: || value(|| RandomState::new().hash_one(7)),
    },
    Canary {
        name: "static-counter",
        about: "a static that outlives a run",
        contained: true,
        leak: || {
            static COUNTER: AtomicU64 = AtomicU64::new(0);
            value(|| COUNTER.fetch_add(1, Ordering::Relaxed))
        },
    },
    Canary {
        name: "unbiased-select",
        about: "the random branch order of tokio's select",
        contained: cfg!(madsim),
        leak: || Box::pin(select_order()),
    },
    Canary {
        name: "watch",
        about: "the wake-up order of tokio's watch channel",
        // Each task's wake-up has its own random delay, whatever the order of the calls.
        contained: true,
        leak: || Box::pin(watch_wake_order()),
    },
    Canary {
        name: "float-formatting",
        about: "floating-point formatting",
        contained: true,
        leak: || value(|| format!("{:.3}", now_ns() as f64 / 7e9).bytes().map(u64::from).sum()),
    },
];

fn value(sample: fn() -> u64) -> Leak {
    Box::pin(async move { sample() })
}

/// madsim refuses to start the thread. Without madsim, the time at which the host has scheduled it leaks.
#[allow(clippy::disallowed_methods)]
fn spawn_thread() -> u64 {
    std::thread::spawn(|| crate::time::now().as_nanos()).join().unwrap_or(0)
}

async fn select_order() -> u64 {
    let mut bits = 0;
    for _ in 0..32 {
        bits = bits << 1
            | tokio::select! {
                () = ready(()) => 0,
                () = ready(()) => 1,
            };
    }
    bits
}

#[allow(clippy::disallowed_methods)]
async fn watch_wake_order() -> u64 {
    let (sender, _) = tokio::sync::watch::channel(0);
    let order = Arc::new(Mutex::new(Digest::new()));
    let waiting: Vec<_> = (0..16u64)
        .map(|number| {
            let mut receiver = sender.subscribe();
            let order = order.clone();
            task::spawn("watcher", async move {
                if receiver.changed().await.is_ok()
                    && let Ok(mut order) = order.lock()
                {
                    order.u64(number);
                }
            })
        })
        .collect();
    sleep_until_ns(now_ns() + INTERVAL_NS).await;
    sender.send_replace(1);
    for task in waiting {
        let _ = task.await;
    }
    order.lock().map_or(0, |order| order.value() as u64)
}

/// The event that adds a canary's sampled value to the trace.
#[derive(Clone, Copy, Debug)]
struct Leaked {
    canary: &'static str,
    value: u64,
}

impl Event for Leaked {
    fn kind(&self) -> &'static str {
        "leaked"
    }

    fn digest(&self, into: &mut Digest) {
        into.str(self.canary);
        into.u64(self.value);
    }
}

/// Returns the canary with this name.
pub fn find(name: &str) -> Option<&'static Canary> {
    ALL.iter().find(|canary| canary.name == name)
}

/// Spawns a task that periodically samples the canary and adds the value to the trace.
pub fn inject(canary: &'static Canary) {
    drop(task::spawn("canary", async move {
        for _ in 0..SAMPLES {
            sleep_until_ns(now_ns() + INTERVAL_NS).await;
            let value = (canary.leak)().await;
            observe::emit(|| Leaked { canary: canary.name, value });
        }
    }));
}
