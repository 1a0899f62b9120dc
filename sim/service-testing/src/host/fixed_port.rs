//! The port of a service whose bootstrap address is fixed.
//!
//! All instances and tools share it, so the process that holds a connection shows whose it is. Like a load balancer, it
//! leads to each broker in turn, or the failure of one broker would keep the service from starting.

use super::{LOOPBACK, Sockets, accept, processes::Processes};
use crate::{
    gateway::{HostEvent, TOOLS},
    obstacle::Obstacle,
};
use runtime::{net::Listener, task, time};
use rustix::process::Pid;
use scenario::Scenario;
use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use supervisor::{PortHolder, watchdog::marked};

/// Linux's tables of sockets.
const SOCKET_TABLES: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];
const WATCH_INTERVAL: Duration = Duration::from_millis(200);

/// Listens on each address of `localhost`. The error says what to do instead.
pub async fn listen(port: u16, scenario: &Scenario) -> Result<Vec<Listener>, String> {
    if scenario.service().is_some_and(|service| service.clients > 1) && !Path::new(SOCKET_TABLES[0]).exists() {
        return Err("only on Linux can instances share a port: remove the port or --instances".into());
    }
    let mut listeners = Vec::new();
    for host in [LOOPBACK, "[::1]"] {
        match Listener::bind(&format!("{host}:{port}")).await {
            Ok(listener) => listeners.push(listener),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                let unknown = format!("port {port} is in use: stop the server or the other run that listens on it");
                return Err(PortHolder::find(port).map_or(unknown, |holder| holder.describe(port)));
            }
            Err(error) if host == LOOPBACK => return Err(format!("cannot open port {port}: {error}; write another")),
            // The host has no IPv6.
            Err(_) => {}
        }
    }
    Ok(listeners)
}

pub async fn serve(sockets: Arc<Sockets>, listener: Listener, directory: PathBuf, (instances, brokers): (usize, i32)) {
    let port = listener.local_address().port();
    for broker in (1..=brokers).cycle() {
        let (stream, peer) = accept(&listener).await;
        let sockets = sockets.clone();
        let directory = directory.clone();
        task::spawn("gateway-connection", async move {
            if let Ok(instance) = task::blocking(move || owner(&directory, instances, (peer.port(), port))).await {
                sockets.serve(stream, (instance, broker), true).await;
            }
        });
    }
}

/// Returns the instance that has connected from one port to the other. An unknown process belongs to the only instance,
/// which may be in a container.
pub fn owner(directory: &Path, instances: usize, ports: (u16, u16)) -> usize {
    let tables = SOCKET_TABLES.map(|path| fs::read_to_string(path).unwrap_or_default()).concat();
    let sockets: Vec<PathBuf> = inodes(&tables, ports).map(|inode| format!("socket:[{inode}]").into()).collect();
    let holds = |pid: &Pid| {
        let mut files = fs::read_dir(format!("/proc/{}/fd", pid.as_raw_nonzero())).into_iter().flatten().flatten();
        files.any(|file| fs::read_link(file.path()).is_ok_and(|target| sockets.contains(&target)))
    };
    let is_held_by = |instance| marked(directory, instance).iter().any(holds);
    let found = (1..=instances).find(|instance| is_held_by(Some(*instance)));
    found.unwrap_or_else(|| if instances == 1 && !is_held_by(None) { 1 } else { TOOLS })
}

/// Returns the inodes of the sockets with this local and remote port (`proc_net_tcp` in Linux's documentation).
fn inodes(tables: &str, (local, remote): (u16, u16)) -> impl Iterator<Item = &str> {
    let has_port = |address: &str, port: u16| address.ends_with(&format!(":{port:04X}"));
    tables.lines().filter_map(move |line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, from, to, _, _, _, _, _, _, inode, ..] if has_port(from, local) && has_port(to, remote) => Some(inode),
        _ => None,
    })
}

/// Reports that a service needs a fixed port, if its output says so before it has connected.
pub async fn watch_output(sockets: Arc<Sockets>, processes: Arc<Processes>) {
    while !sockets.has_served_instance.load(Relaxed) {
        if let Some(obstacle) = processes.latest_output().find_map(|text| Obstacle::in_output(&text)) {
            sockets.report(HostEvent::Obstacle(obstacle));
            return;
        }
        time::sleep(WATCH_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inode_is_that_of_client_end_of_connection() {
        let table = "sl local_address rem_address st tx_queue rx_queue tr tm->when retrnsmt uid timeout inode
            0: 0100007F:2384 0100007F:9176 01 00000000:00000000 00:00000000 00000000 0 0 11 1
            1: 0100007F:9176 0100007F:2384 01 00000000:00000000 00:00000000 00000000 0 0 22 1";
        assert_eq!(Vec::from_iter(inodes(table, (0x9176, 9_092))), ["22"]);
    }
}
