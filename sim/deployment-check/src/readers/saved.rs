//! Pure. A deployment as a JSON file, which is an input like any other.

use super::keys;
use crate::model::{Deployment, Origin};
use scenario::ScenarioError;
use serde::{Deserialize, Serialize};

/// The only key of the file, by which it is recognized.
pub(super) const MARKER: &str = "\"gregor_deployment\"";

#[derive(Serialize, Deserialize)]
struct SavedDeployment {
    gregor_deployment: Deployment,
}

impl Deployment {
    /// Returns a file that [`read`](super::read) turns into this deployment again, except for its secrets.
    pub fn to_json(&self) -> String {
        let mut saved = SavedDeployment { gregor_deployment: self.clone() };
        keys::remove_secrets(&mut saved.gregor_deployment);
        saved.gregor_deployment.declarations.clear();
        serde_json::to_string_pretty(&saved).expect("all keys are strings") + "\n"
    }
}

pub(super) fn parse(path: &str, text: &str) -> Result<Deployment, ScenarioError> {
    match serde_json::from_str::<SavedDeployment>(text) {
        Ok(saved) => Ok(saved.gregor_deployment),
        Err(error) => Err(Origin::at(path, error.line()).error(format!("{error}: save the deployment again"))),
    }
}
