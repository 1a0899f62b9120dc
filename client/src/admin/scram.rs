//! Describes SCRAM credentials (KIP-554).

use super::Admin;
use crate::error::ClientError;
use protocol::error_code::ErrorCode;
use protocol::messages::describe_user_scram_credentials_request::UserName;
use protocol::messages::describe_user_scram_credentials_response::CredentialInfo;
use protocol::messages::{DescribeUserScramCredentialsRequest, StrBytes};
use runtime::time;
use std::collections::BTreeMap;

/// The mechanism and iteration count of one SCRAM credential, as in Kafka's class of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScramCredentialInfo {
    /// `SCRAM-SHA-256`, `SCRAM-SHA-512` or `UNKNOWN`.
    pub mechanism: &'static str,
    /// The iteration count of the password hash.
    pub iterations: i32,
}

impl ScramCredentialInfo {
    fn from_wire(info: &CredentialInfo) -> Self {
        let mechanism = match info.mechanism {
            1 => "SCRAM-SHA-256",
            2 => "SCRAM-SHA-512",
            _ => "UNKNOWN",
        };
        Self { mechanism, iterations: info.iterations }
    }
}

impl Admin {
    /// Describes the credentials of one user, or of all, by user name (DescribeUserScramCredentials). A user without
    /// credentials is omitted.
    ///
    /// # Errors
    /// When no broker responds, or the broker returns an error other than `RESOURCE_NOT_FOUND`.
    pub async fn describe_user_scram_credentials(
        &self,
        user: Option<&str>,
    ) -> Result<BTreeMap<String, Vec<ScramCredentialInfo>>, ClientError> {
        let users = user.map(|name| vec![UserName::default().with_name(StrBytes::from_string(name.to_owned()))]);
        let request = DescribeUserScramCredentialsRequest::default().with_users(users);
        let response = self.call(&request, time::now() + self.timeout).await?;
        ClientError::check(response.error_code, response.error_message.as_deref())?;
        let mut credentials = BTreeMap::new();
        for result in response.results.iter().filter(|result| result.error_code != ErrorCode::ResourceNotFound.code()) {
            ClientError::check(result.error_code, result.error_message.as_deref())?;
            let infos = result.credential_infos.iter().map(ScramCredentialInfo::from_wire);
            credentials.insert(result.user.to_string(), infos.collect());
        }
        Ok(credentials)
    }
}
