//! Describes and alters SCRAM credentials (KIP-554).

use super::Admin;
use crate::ClientError;
use crate::wire::text;
use collections::SortedMap;
use protocol::error_code::ErrorCode;
use protocol::messages::alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion};
use protocol::messages::describe_user_scram_credentials_request::UserName;
use protocol::messages::describe_user_scram_credentials_response::CredentialInfo;
use protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use protocol::security::{SCRAM_ITERATIONS, ScramMechanism};
use runtime::time;
use security::sasl::scram;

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

/// A change to one credential of a user. It has no `Debug`, which would show the password.
#[derive(Clone, Copy)]
pub enum ScramCredentialChange<'a> {
    /// Creates the credential, or replaces it.
    Set {
        /// The client sends only its salted hash.
        password: &'a str,
        /// The iteration count of the hash, within [`SCRAM_ITERATIONS`].
        iterations: i32,
    },
    /// Deletes the credential, which must exist.
    Delete,
}

impl Admin {
    /// Changes one credential of `user` (AlterUserScramCredentials, which allows one change for each user).
    ///
    /// If a response is lost, the change is applied and the retry of a deletion fails with `RESOURCE_NOT_FOUND`.
    ///
    /// # Errors
    /// When no broker responds, or the change is rejected. `UNACCEPTABLE_CREDENTIAL` for an invalid iteration count.
    pub async fn alter_user_scram_credential(
        &self,
        user: &str,
        mechanism: ScramMechanism,
        change: ScramCredentialChange<'_>,
    ) -> Result<(), ClientError> {
        let mut request = AlterUserScramCredentialsRequest::default();
        match change {
            ScramCredentialChange::Set { iterations, .. } if !SCRAM_ITERATIONS.contains(&iterations) => {
                let (min, max) = SCRAM_ITERATIONS.into_inner();
                let message = Some(format!("iterations must be between {min} and {max}"));
                return Err(ClientError::Broker { code: ErrorCode::UnacceptableCredential, message });
            }
            ScramCredentialChange::Set { password, iterations } => {
                let salt = scram::random_text().into_bytes();
                let upsertion = ScramCredentialUpsertion::default()
                    .with_name(text(user))
                    .with_mechanism(mechanism.code())
                    .with_iterations(iterations)
                    .with_salted_password(scram::salted_password(mechanism, password, &salt, iterations).into())
                    .with_salt(salt.into());
                request.upsertions.push(upsertion);
            }
            ScramCredentialChange::Delete => {
                let deletion = ScramCredentialDeletion::default().with_name(text(user));
                request.deletions.push(deletion.with_mechanism(mechanism.code()));
            }
        }
        let response = self.call(&request, time::now() + self.timeout).await?;
        response.results.iter().try_for_each(|it| ClientError::check(it.error_code, it.error_message.as_deref()))
    }

    /// Describes the credentials of one user, or of all, by user name (DescribeUserScramCredentials). A user without
    /// credentials is omitted.
    ///
    /// # Errors
    /// When no broker responds, or the broker returns an error other than `RESOURCE_NOT_FOUND`.
    pub async fn describe_user_scram_credentials(
        &self,
        user: Option<&str>,
    ) -> Result<SortedMap<String, Vec<ScramCredentialInfo>>, ClientError> {
        let users = user.map(|name| vec![UserName::default().with_name(text(name))]);
        let request = DescribeUserScramCredentialsRequest::default().with_users(users);
        let response = self.call(&request, time::now() + self.timeout).await?;
        ClientError::check(response.error_code, response.error_message.as_deref())?;
        let mut credentials = SortedMap::new();
        for result in response.results.iter().filter(|result| result.error_code != ErrorCode::ResourceNotFound.code()) {
            ClientError::check(result.error_code, result.error_message.as_deref())?;
            let infos = result.credential_infos.iter().map(ScramCredentialInfo::from_wire);
            credentials.insert(result.user.to_string(), infos.collect());
        }
        Ok(credentials)
    }
}
