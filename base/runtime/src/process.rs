//! What a process has once: its machine, and its static state. All simulated processes would share a `static`, and it
//! would outlive a run.

use std::{
    any::Any,
    fs,
    os::unix::fs::MetadataExt,
    path::Path,
    sync::{Arc, Mutex},
};

/// The values of one process, at most one of each type.
#[derive(Default)]
pub(crate) struct ProcessLocals(Vec<Arc<dyn Any + Send + Sync>>);

static REAL: Mutex<ProcessLocals> = Mutex::new(ProcessLocals(Vec::new()));

impl ProcessLocals {
    pub(crate) fn get<T: Any + Default + Send + Sync>(&mut self) -> Arc<T> {
        if let Some(value) = self.0.iter().find_map(|value| value.clone().downcast().ok()) {
            return value;
        }
        let value = Arc::new(T::default());
        self.0.push(value.clone());
        value
    }
}

/// Returns this process's value of the type `T`, and creates it on first use. `T::default` must not call this function.
pub fn local<T: Any + Default + Send + Sync>() -> Arc<T> {
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::simulation::current_process() {
        return crate::simulation::process_local(process);
    }
    crate::lock(&REAL).get()
}

/// The boot id of the Linux kernel (random(4)), as a process sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BootId {
    /// It is empty if the system has none.
    pub id: String,
    /// Whether every process on this kernel sees the same id. Some kinds of container have their own.
    pub is_shared: bool,
}

/// Returns the boot id. Each simulated node has a kernel of its own.
pub fn boot_id() -> BootId {
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::simulation::current_process() {
        return BootId { id: format!("kernel-{}", process.node.0), is_shared: true };
    }
    read_boot_id(Path::new("/proc")).unwrap_or_default()
}

fn read_boot_id(procfs: &Path) -> Option<BootId> {
    let file = procfs.join("sys/kernel/random/boot_id");
    let id = fs::read_to_string(&file).ok()?;

    // LXC and systemd-nspawn mount a file of another file system over the kernel's.
    let device_of = |path: &Path| fs::metadata(path).ok().map(|metadata| metadata.dev());
    let is_in_procfs = device_of(&file) == device_of(&procfs.join("self"));
    let is_constant = fs::read_to_string(&file).is_ok_and(|again| again == id);
    // gVisor makes an id up for each sandbox. Unlike Linux, it does not name the user@host that has built it.
    let is_linux = fs::read_to_string(procfs.join("version")).is_ok_and(|version| version.contains('@'));
    // The kernel of OpenVZ itself has an id for each container.
    let is_openvz = procfs.join("vz").exists();

    let id = id.trim().to_owned();
    let is_shared = !id.is_empty() && is_in_procfs && is_constant && is_linux && !is_openvz;
    Some(BootId { id, is_shared })
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINUX: &str = "Linux version 6.8.0-45-generic (buildd@lcy02) (x86_64-linux-gnu-gcc-13) #45-Ubuntu";
    const BOOT_ID: &str = "sys/kernel/random/boot_id";

    fn procfs(version: &str) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("sys/kernel/random")).unwrap();
        fs::create_dir(root.path().join("self")).unwrap();
        fs::write(root.path().join("version"), version).unwrap();
        fs::write(root.path().join(BOOT_ID), "abc\n").unwrap();
        root
    }

    #[test]
    fn boot_id_is_shared_only_under_linux_itself() {
        let read = |version| read_boot_id(procfs(version).path());
        assert_eq!(read(LINUX), Some(BootId { id: "abc".to_owned(), is_shared: true }));
        assert!(!read("Linux version 4.4.0 #1 SMP Sun Jan 10 15:06:54 PST 2016").unwrap().is_shared);

        let openvz = procfs(LINUX);
        fs::create_dir(openvz.path().join("vz")).unwrap();
        assert!(!read_boot_id(openvz.path()).unwrap().is_shared);
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs procfs")]
    fn boot_id_is_not_shared_when_its_file_is_of_another_file_system() {
        let root = procfs(LINUX);
        fs::remove_dir(root.path().join("self")).unwrap();
        std::os::unix::fs::symlink("/proc/self", root.path().join("self")).unwrap();
        assert_eq!(read_boot_id(root.path()), Some(BootId { id: "abc".to_owned(), is_shared: false }));
    }
}
