//! Process information from procfs. Without procfs, the functions return `None` or false.

#![allow(clippy::disallowed_methods, reason = "procfs is not a disk")]

/// Returns a numeric field of `/proc/self/status`. Memory fields are in KiB.
pub fn own_status(field: &str) -> Option<u64> {
    let text = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(field))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Returns the user and system CPU time of this process, in seconds.
pub fn own_cpu_seconds() -> Option<f64> {
    let text = std::fs::read_to_string("/proc/self/stat").ok()?;
    // Skip the program name, which is in parentheses and may contain any character.
    let (_, fields) = text.rsplit_once(')')?;
    let fields: Vec<&str> = fields.split_whitespace().collect();
    let ticks = fields.get(11)?.parse::<u64>().ok()? + fields.get(12)?.parse::<u64>().ok()?;
    Some(ticks as f64 / rustix::param::clock_ticks_per_second() as f64)
}

/// Returns the number of file descriptors that this process has open.
pub fn own_open_files() -> Option<usize> {
    Some(std::fs::read_dir("/proc/self/fd").ok()?.count())
}

/// Returns the kernel's host name.
pub fn host_name() -> Option<String> {
    Some(std::fs::read_to_string("/proc/sys/kernel/hostname").ok()?.trim().to_owned())
}

/// Returns the command line of a process, with NUL after each argument.
pub fn command_line(pid: i32) -> Option<String> {
    let bytes = std::fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns whether `argument`, a path in the command line of a process, resolves to `file`.
pub fn is_same_file(pid: i32, argument: &str, file: &std::path::Path) -> bool {
    let named = std::path::PathBuf::from(format!("/proc/{pid}/cwd")).join(argument);
    matches!((named.canonicalize(), file.canonicalize()), (Ok(named), Ok(file)) if named == file)
}

/// Returns the procfs name (`socket:[inode]`) of the TCP socket whose local address is this loopback port.
#[cfg(feature = "simulation")]
pub fn socket_with_port(port: u16) -> Option<String> {
    let local_address = format!("0100007F:{port:04X}");
    // In tcp6, an IPv4-mapped address ends with the IPv4 address.
    ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().find_map(|table| {
        let text = std::fs::read_to_string(table).ok()?;
        text.lines().find_map(|line| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let inode = fields.get(1)?.ends_with(&local_address).then(|| fields.get(9)).flatten()?;
            (*inode != "0").then(|| format!("socket:[{inode}]"))
        })
    })
}

/// Returns whether a process has an open file descriptor with this procfs name.
#[cfg(feature = "simulation")]
pub fn has_open(pid: i32, name: &str) -> bool {
    let Ok(files) = std::fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
    files.flatten().any(|file| std::fs::read_link(file.path()).is_ok_and(|link| link.to_string_lossy() == name))
}
