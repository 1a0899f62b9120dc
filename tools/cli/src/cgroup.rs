//! The memory limit of this process's control group, which a container runtime or systemd sets.
//!
//! The limits of the groups above it apply too. The files are described in the kernel's `admin-guide/cgroup-v2.rst` and
//! `admin-guide/cgroup-v1/memory.rst`.

use metadata::config::memory::MemoryLimit;
use std::{fs, path::Path, sync::LazyLock};

/// Version 1 has no word for "unlimited", and reports a number above this one.
const UNLIMITED_BYTES: u64 = 1 << 62;
/// The files with a limit, each with the text before the number. Above `memory.high`, the kernel throttles a process.
/// In version 1, `memory.stat` also covers the groups that a container cannot see.
const LIMIT_FILES: [(&str, &str); 4] = [
    ("memory.max", ""),
    ("memory.high", ""),
    ("memory.limit_in_bytes", ""),
    ("memory.stat", "hierarchical_memory_limit "),
];

/// Returns the limit that this process had at the first call.
pub fn memory_limit() -> MemoryLimit {
    static LIMIT: LazyLock<Option<u64>> =
        LazyLock::new(|| lowest_limit(&|path| fs::read_to_string(path).unwrap_or_default()));
    MemoryLimit(*LIMIT)
}

/// `read` returns the contents of a file, or nothing if it is missing.
fn lowest_limit(read: &dyn Fn(&Path) -> String) -> Option<u64> {
    let groups = read(Path::new("/proc/self/cgroup"));
    let mounts = read(Path::new("/proc/self/mountinfo"));
    let mut limits = Vec::new();
    for (mount_point, group) in mounts.lines().filter_map(|mount| own_group(mount, &groups)) {
        for directory in group.ancestors() {
            for (file, prefix) in LIMIT_FILES {
                let text = read(&mount_point.join(directory).join(file));
                limits.extend(text.lines().find_map(|line| line.strip_prefix(prefix)?.parse::<u64>().ok()));
            }
        }
    }
    limits.into_iter().filter(|limit| *limit < UNLIMITED_BYTES).min()
}

/// If a line of `mountinfo` is a hierarchy that can limit memory, returns its mount point and our group's path in it.
fn own_group<'a>(mount: &'a str, groups: &'a str) -> Option<(&'a Path, &'a Path)> {
    let has = |list: &str, item: &str| list.split(',').any(|it| it == item);
    let (place, file_system) = mount.split_once(" - ")?;
    let controller = match file_system.split(' ').collect::<Vec<_>>()[..] {
        ["cgroup2", ..] => "",
        ["cgroup", _, options] if has(options, "memory") => "memory",
        _ => return None,
    };
    let [_, _, _, root, mount_point, ..] = place.split(' ').collect::<Vec<_>>()[..] else { return None };
    let mut memberships = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let (_, group) = memberships.find(|(controllers, _)| has(controllers, controller))?;
    // Without a cgroup namespace, a container sees its path on the host, and has only its own group mounted.
    let below_mount = Path::new(group).strip_prefix(root).unwrap_or(Path::new(""));
    Some((Path::new(mount_point), below_mount))
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2: &str = "35 24 0:30 / /cg rw,nosuid shared:9 - cgroup2 cgroup2 rw,nsdelegate\n";
    const V1: &str = "37 36 0:33 /docker/1f /cg/cpu ro - cgroup cgroup rw,cpu,cpuacct\n\
                      40 36 0:36 /docker/1f /cg/memory ro master:17 - cgroup cgroup rw,memory\n";

    fn limit(mounts: &str, groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let files = [files, &[("/proc/self/mountinfo", mounts), ("/proc/self/cgroup", groups)]].concat();
        lowest_limit(&|path| files.iter().filter(|(name, _)| Path::new(name) == path).map(|(_, text)| *text).collect())
    }

    #[test]
    fn limit_of_version_2_is_lowest_of_group_and_its_parents() {
        assert_eq!(limit(V2, "0::/\n", &[("/cg/memory.max", "512\n")]), Some(512));
        assert_eq!(limit(V2, "0::/\n", &[("/cg/memory.max", "max\n")]), None);
        let files = [("/cg/a/b/memory.max", "900\n"), ("/cg/a/memory.high", "700\n"), ("/cg/c/memory.max", "1\n")];
        assert_eq!(limit(V2, "0::/a/b\n", &files), Some(700));
    }

    #[test]
    fn limit_of_version_1_is_found_when_only_own_group_is_mounted() {
        let groups = "5:cpu,cpuacct:/other\n4:memory:/docker/1f\n0::/\n";
        assert_eq!(limit(V1, groups, &[("/cg/memory/memory.limit_in_bytes", "512\n")]), Some(512));
        let unlimited = ("/cg/memory/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(limit(V1, groups, &[unlimited]), None);
        let of_pod = ("/cg/memory/memory.stat", "cache 1\nhierarchical_memory_limit 300\n");
        assert_eq!(limit(V1, groups, &[unlimited, of_pod]), Some(300));
    }

    #[test]
    fn system_without_cgroups_has_no_limit() {
        assert_eq!(limit("", "", &[]), None);
    }
}
