//! Keeps the other users of the host out of a cluster: out of its files, and with SASL out of the nodes' own listeners.

use super::{LocalCluster, plaintext_options};
use crate::{LocalSecurity, SecurityFlags, SupervisorError, detached, files};
use client::ConnectionOptions;
use collections::SortedMap;
use std::fs;

const SUPER_USERS: &str = "super.users";

impl LocalCluster {
    /// Gives an existing cluster the protection of a new one. Returns false if a listener still admits everyone although
    /// the cluster has SASL: all nodes must begin to log in together, so none may be running.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn close_to_other_users(&mut self) -> Result<bool, SupervisorError> {
        self.make_files_private()?;
        if self.nodes_log_in || self.security.sasl.is_none() {
            return Ok(true);
        }
        if self.is_running() {
            return Ok(false);
        }

        detached::stop(self)?;
        self.nodes_log_in = true;
        let mut properties = SortedMap::from_iter(LocalSecurity::controller_properties());
        if let Some(users) = SortedMap::from_iter(self.read_properties(1)?).get(SUPER_USERS) {
            let known: Vec<&str> = users.split(';').filter(|user| user.trim() != "User:ANONYMOUS").collect();
            properties.insert(SUPER_USERS.to_owned(), known.join(";"));
        }
        self.set_properties(&properties)?;
        self.update_listeners()?;
        self.save()?;
        Ok(true)
    }

    /// Closes the cluster's files, and also their directory unless the user keeps other files in it.
    pub(super) fn make_files_private(&self) -> Result<(), SupervisorError> {
        let own_paths = self.own_paths();
        let mut has_other_files = false;
        for entry in fs::read_dir(&self.folder).map_err(files::at(&self.folder))? {
            let path = entry?.path();
            if own_paths.contains(&path) {
                files::make_private(&path)?;
            } else if !path.ends_with(files::GITIGNORE) {
                has_other_files = true;
            }
        }
        if has_other_files { Ok(()) } else { files::make_private(&self.folder) }
    }

    /// Returns the flags of the listeners that only nodes use, apart from TLS.
    pub(super) fn login_between_nodes(&self) -> SecurityFlags {
        SecurityFlags { tls: false, sasl: self.security.sasl.filter(|_| self.nodes_log_in) }
    }

    /// Returns the options of a connection to a controller listener.
    pub(super) fn controller_options(&self) -> Result<ConnectionOptions, SupervisorError> {
        let security = LocalSecurity::new(self.login_between_nodes(), &self.folder).of_controllers();
        Ok(ConnectionOptions { security: security.super_user()?, ..plaintext_options() })
    }
}
