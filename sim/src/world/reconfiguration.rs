//! Changes the server properties of a node. As with an edited file, a running process keeps the old ones.

use super::SimCluster;
use crate::event::{ClusterEvent, OperatorAction};
use metadata::config::PropertyOrigin;
use protocol::ids::BrokerId;
use runtime::observe;
use scenario::PropertyMap;

impl SimCluster {
    /// Gives a node these properties from its next start on.
    pub fn reconfigure(&mut self, id: i32, properties: &PropertyMap) {
        if !properties.is_empty() {
            self.new_properties.entry(id).or_default().extend((**properties).clone());
        }
    }

    /// Applies what [`Self::reconfigure`] has given a node that is about to start.
    pub(super) fn adopt_new_properties(&mut self, id: i32) {
        let Some(new) = self.new_properties.remove(&id) else { return };
        let properties = self.properties.get_mut(&id).expect("the node exists");
        for (name, value) in new.iter() {
            properties.set(name, value, PropertyOrigin::File).expect("the scenario was validated");
        }
        self.shared.borrow_mut().checker.ledger.setup.replace_properties(BrokerId(id), properties);

        let settings = Vec::from_iter(new.iter().map(|(name, value)| format!("{name}={value}"))).join(" ");
        let object = format!("{} with {settings}", self.names.name(id));
        observe::emit(|| ClusterEvent::Operation(OperatorAction::Other { verb: "start", object }));
    }
}
