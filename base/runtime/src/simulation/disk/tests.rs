use super::*;
use crate::{
    disk::Disk as AnyDisk,
    simulation::{CrashKind, SimOptions, add_node, crash, run, start},
};
use std::time::Duration;
use std::{
    future::{Future, poll_fn},
    task::Poll,
};

/// Runs a scenario on the harness node with an empty disk.
fn on_disk<F>(seed: u64, scenario: impl FnOnce(AnyDisk, SimDisk) -> F + Send + 'static)
where
    F: Future<Output = ()> + 'static,
{
    let outcome = run(seed, SimOptions::default(), || {
        let disk = SimDisk::new(7);
        scenario(AnyDisk::simulated(disk.clone()), disk)
    });
    outcome.result.expect("the scenario succeeds");
}

#[test]
fn power_loss_keeps_synced_bytes_and_random_part_of_unsynced() {
    for seed in 0..50 {
        on_disk(seed, |disk, device| async move {
            let file = disk.open("f", OpenMode::CreateNew).expect("created");
            assert_eq!(file.append(&[1; 1000]).expect("appended"), 0);
            file.sync().await.expect("synced");
            disk.sync_directory("").await.expect("synced");
            assert_eq!(file.append(&[2; 3000]).expect("appended"), 1000);
            assert_eq!(device.durable("f"), Some(vec![1; 1000]));
            assert_eq!(device.written("f").map(|bytes| bytes.len()), Some(4000));
            device.power_loss();
            let after = disk.read("f").expect("read");
            assert!((1000..=4000).contains(&after.len()));
            assert!(after[..1000].iter().all(|byte| *byte == 1));
            assert!(after[1000..].iter().all(|byte| *byte == 2 || *byte == 0));
            assert!(after.len() == 1000 || after.len() == 4000 || after.len() % 512 == 0, "{}", after.len());
        });
    }
}

/// Returns each listing that a power loss leaves of a directory that has had these unsynced changes.
fn listings_after_power_loss(changes: fn(&AnyDisk)) -> Vec<String> {
    let (send, receive) = std::sync::mpsc::channel();
    for seed in 0..300 {
        let send = send.clone();
        on_disk(seed, move |disk, device| async move {
            changes(&disk);
            device.power_loss();
            send.send(device.files().concat()).expect("the receiver is open");
        });
    }
    receive.try_iter().collect::<collections::SortedSet<_>>().into_iter().collect()
}

fn create(disk: &AnyDisk, name: &str) {
    disk.open(name, OpenMode::CreateNew).expect("created");
}

#[test]
fn power_loss_keeps_directory_changes_in_any_order() {
    let listings = listings_after_power_loss(|disk| {
        for name in ["a", "b", "c"] {
            create(disk, name);
        }
    });
    assert_eq!(listings, ["", "a", "ab", "abc", "ac", "b", "bc", "c"]);
}

#[test]
fn power_loss_keeps_order_of_changes_of_one_name() {
    let listings = listings_after_power_loss(|disk| {
        create(disk, "a");
        disk.rename("a", "b").expect("renamed");
        disk.rename("b", "c").expect("renamed");
    });
    assert_eq!(listings, ["", "a", "b", "c"]);
}

#[test]
fn power_loss_keeps_order_around_barrier() {
    let listings = listings_after_power_loss(|disk| {
        create(disk, "a");
        create(disk, "b");
        disk.order_changes("").expect("ordered");
        create(disk, "c");
    });
    assert_eq!(listings, ["", "a", "ab", "abc", "b"]);
}

#[test]
fn write_to_full_disk_may_be_partial() {
    on_disk(1, |disk, device| async move {
        let files: Vec<_> =
            (0..20).map(|name| disk.open(&name.to_string(), OpenMode::Create).expect("created")).collect();
        device.set_faults(DiskFaults { no_space: true, ..DiskFaults::default() });
        for file in files {
            assert_eq!(file.append(&[1; 100]).expect_err("ENOSPC").kind(), io::ErrorKind::StorageFull);
        }

        let lengths: Vec<_> =
            device.files().iter().map(|name| device.written(name).expect("it exists").len()).collect();
        assert!(lengths.contains(&0) && matches!(lengths.iter().max(), Some(1..100)), "{lengths:?}");
    });
}

#[test]
fn file_is_lost_with_unsynced_parent_directory() {
    for seed in 0..20 {
        on_disk(seed, |disk, device| async move {
            disk.create_directory("a/b").expect("created");
            disk.open("a/b/f", OpenMode::Create).expect("created").append(b"x").expect("appended");
            disk.sync_directory("a/b").await.expect("synced");
            assert_eq!(device.durable("a/b/f"), None);
            device.power_loss();
            assert_eq!(disk.exists("a/b/f"), disk.exists("a/b"));
            assert!(disk.exists("a") || !disk.exists("a/b"));
        });
    }
}

#[test]
fn image_shows_what_is_not_synced() {
    on_disk(1, |disk, device| async move {
        disk.create_directory("a").expect("created");
        let file = disk.open("a/f", OpenMode::Create).expect("created");
        file.append(b"xy").expect("appended");
        let image = device.image("a").expect("it exists");
        assert!(!image.is_path_durable && image.durable_file("f").is_none());

        disk.sync_directory("").await.expect("synced");
        disk.sync_directory("a").await.expect("synced");
        let image = device.image("a").expect("it exists");
        assert!(image.is_path_durable && image.durable_file("f").is_some_and(|file| !file.is_synced()));
        assert_eq!(device.unsynced_directories().len(), 1);

        file.sync().await.expect("synced");
        assert!(device.unsynced_directories().is_empty());
        file.truncate(1).expect("truncated");
        assert!(device.file_image("a/f").is_some_and(|file| !file.is_synced() && file.stable_bytes() == b"x"));
    });
}

#[test]
fn atomic_write_leaves_old_or_new_contents_after_power_loss() {
    for seed in 0..50 {
        on_disk(seed, move |disk, device| async move {
            disk.write_atomically("f", b"old").await.expect("written");
            let writer = disk.write_atomically("f", b"newer");
            // The power loss occurs at a different point of the write for each seed, after at most 10 ms.
            let until = now_ns() + seed * 200_000;
            crate::select! {
                result = writer => result.expect("written"),
                () = sleep_until_ns(until) => {}
            }
            device.power_loss();
            let after = disk.read("f").expect("the file exists");
            assert!(after == b"old" || after == b"newer", "{after:?}");
        });
    }
}

#[test]
fn process_crash_keeps_written_data_and_releases_locks() {
    on_disk(1, |disk, device| async move {
        let node = add_node("n", [10, 0, 0, 1].into());
        let handle = disk.clone();
        start(node, async move {
            let lock = handle.lock(".lock").expect("the lock is free");
            assert_eq!(handle.lock(".lock").expect_err("the lock is held").kind(), io::ErrorKind::WouldBlock);
            handle.open("f", OpenMode::CreateNew).expect("created").append(b"kept").expect("appended");
            std::future::pending::<()>().await;
            drop(lock);
        });
        sleep_until_ns(now_ns() + 1_000_000_000).await;
        assert!(disk.lock(".lock").is_err());
        crash(node, CrashKind::Process);
        assert!(disk.lock(".lock").is_ok());
        assert_eq!(device.written("f").as_deref(), Some(&b"kept"[..]));
    });
}

#[test]
fn disk_faults_inject_errors_and_delays() {
    on_disk(3, |disk, device| async move {
        let file = disk.open("f", OpenMode::Create).expect("created");
        file.append(&[1; 100]).expect("appended");
        let set = |faults: DiskFaults| device.set_faults(faults);

        set(DiskFaults { append_error: 1000, ..DiskFaults::default() });
        let failed = file.append(b"x").expect_err("EIO");
        assert_eq!((failed.kind(), failed.raw_os_error()), (io::ErrorKind::Other, None), "{failed}");
        set(DiskFaults { no_space: true, ..DiskFaults::default() });
        let full = file.append(b"x").expect_err("ENOSPC");
        assert_eq!((full.kind(), full.raw_os_error()), (io::ErrorKind::StorageFull, None), "{full}");
        assert!(disk.open("g", OpenMode::Create).is_err());
        set(DiskFaults { read_error: 1000, ..DiskFaults::default() });
        assert!(disk.read("f").is_err());
        set(DiskFaults { short_write: 1000, ..DiskFaults::default() });
        assert!(file.append(&[2; 100]).is_err());
        assert_eq!(file.len().expect("the file is open"), 100, "a failed write does not advance the append position");
        set(DiskFaults { sync_error: 1000, ..DiskFaults::default() });
        assert!(file.sync().await.is_err());
        set(DiskFaults { offline: true, ..DiskFaults::default() });
        assert!(disk.list("").is_err() && !disk.exists("f"));
        set(DiskFaults { slow_sync: 1000, ..DiskFaults::default() });
        let before = now_ns();
        file.sync().await.expect("synced");
        assert!(now_ns() - before > 50_000_000);
        set(DiskFaults::default());
        assert_eq!(device.written("f").expect("the file exists")[..100], [1; 100]);
    });
}

#[test]
fn corruption_at_rest_is_silent() {
    on_disk(3, |disk, device| async move {
        disk.write_atomically("f", &[0; 2000]).await.expect("written");
        assert!(device.corrupt("f", FileCorruption::FlipBit { position: 5, bit: 1 }));
        assert_eq!(disk.read("f").expect("read")[5], 2);
        assert!(device.corrupt("f", FileCorruption::Misdirect { from: 0, to: 1000 }));
        assert_eq!(disk.read("f").expect("read")[1005], 2);
        assert!(device.corrupt("f", FileCorruption::LoseTail { length: 1500 }));
        device.power_loss();
        assert_eq!(disk.read("f").expect("read").len(), 1500);
        assert!(device.corrupt("f", FileCorruption::Remove));
        device.power_loss();
        assert!(!disk.exists("f"));
        assert!(!device.corrupt("f", FileCorruption::Remove));
    });
}

#[test]
fn lost_file_with_unsynced_name_stays_lost() {
    on_disk(3, |disk, device| async move {
        disk.open("lost", OpenMode::CreateNew).expect("created");
        disk.open("kept", OpenMode::CreateNew).expect("created");
        assert!(device.corrupt("lost", FileCorruption::Remove));

        disk.sync_directory("").await.expect("synced");
        device.power_loss();

        assert!(!disk.exists("lost"));
        assert!(disk.exists("kept"));
    });
}

#[test]
fn slow_append_blocks_whole_node() {
    on_disk(3, |disk, device| async move {
        let node = add_node("n", [10, 0, 0, 1].into());
        device.set_faults(DiskFaults { slow_append: 1000, ..DiskFaults::default() });
        let (send, receive) = crate::sync::oneshot::channel();
        let handle = disk.clone();
        start(node, async move {
            let neighbour = crate::task::spawn("neighbour", async move {
                crate::time::sleep(Duration::from_millis(1)).await;
                let _ = send.send(now_ns());
            });
            handle.open("f", OpenMode::Create).expect("created").append(b"x").expect("appended");
            let _ = neighbour.await;
        });
        let woken = receive.await.expect("the other task ran");
        assert!(woken >= 20_000_000, "{woken}");
    });
}

#[test]
fn stalled_sync_completes_when_stall_ends() {
    on_disk(3, |disk, device| async move {
        let file = disk.open("f", OpenMode::CreateNew).expect("created");
        file.append(&[1; 100]).expect("appended");
        device.set_faults(DiskFaults { stalled_sync: true, ..DiskFaults::default() });
        let began = now_ns();
        let mut syncing = std::pin::pin!(file.sync());
        crate::select! {
            _ = &mut syncing => panic!("the sync completed during the stall"),
            () = sleep_until_ns(began + 2_000_000_000) => {}
        }
        device.set_faults(DiskFaults::default());
        syncing.await.expect("synced");
        assert!(now_ns() >= began + 2_000_000_000);
        disk.sync_directory("").await.expect("synced");
        assert_eq!(device.durable("f"), Some(vec![1; 100]));
    });
}

#[test]
fn disk_copy_has_written_data_and_ignores_later_changes() {
    on_disk(1, |disk, device| async move {
        disk.create_directory("d").expect("created");
        let file = disk.open("d/f", OpenMode::CreateNew).expect("created");
        file.append(b"old").expect("appended");
        let copy = device.copy();
        file.append(b" and new").expect("appended");
        disk.remove_file("d/f").expect("removed");
        copy.power_loss();
        assert_eq!((copy.written("d/f"), device.files()), (Some(b"old".to_vec()), Vec::new()));
    });
}

#[test]
fn sync_panics_after_unreported_failure_of_cancelled_sync() {
    let succeeds_after = |sync_error| {
        let outcome = run(1, SimOptions::default(), move || async move {
            let device = SimDisk::new(7);
            let file = AnyDisk::simulated(device.clone()).open("f", OpenMode::CreateNew).expect("created");
            file.append(b"x").expect("appended");
            device.set_faults(DiskFaults { sync_error, ..DiskFaults::default() });
            let mut sync = Box::pin(file.sync());
            let is_pending = poll_fn(|context| Poll::Ready(sync.as_mut().poll(context).is_pending()));
            assert!(is_pending.await);
            drop(sync);
            device.set_faults(DiskFaults::default());
            file.sync().await.expect("the second sync reports success");
        });
        outcome.result.is_ok()
    };
    assert!(succeeds_after(0));
    assert!(!succeeds_after(1000));
}
