//! PLAIN (RFC 4616), with the users of the listener's JAAS entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::client::{ClientFactory, ClientState};
use super::error::{quoted, utf8};
use super::login_module::LoginModule;
use super::server::{ServerFactory, ServerState};
use super::{AuthenticationError, Identity, Secret, ServerStep, SettingError};

pub(super) fn server(module: &LoginModule) -> Result<ServerFactory, SettingError> {
    let users = Arc::new(module.plain_users.clone());
    if users.is_empty() {
        return Err(module
            .error("PLAIN is enabled, and needs a PlainLoginModule with user_NAME=\"PASSWORD\" options"));
    }
    Ok(Box::new(move || Box::new(Server { users: Arc::clone(&users) })))
}

struct Server {
    users: Arc<BTreeMap<String, Secret>>,
}

impl ServerState for Server {
    fn is_slow(&self) -> bool {
        false
    }

    fn step(&mut self, message: &[u8]) -> Result<ServerStep, AuthenticationError> {
        let parts: Vec<&str> = utf8(message)?.splitn(4, '\0').collect();
        let [authorization_id, user, password] = parts[..] else {
            return Err(AuthenticationError::malformed("PLAIN message"));
        };
        let known = self.users.get(user);
        // Compare the password even for an unknown user, so that timing does not reveal which users exist.
        let matches = known.unwrap_or(&Secret::default()).matches(password);
        if !matches || user.is_empty() || password.is_empty() {
            // Do not log an unknown user name: it may be a password that was typed into the wrong field.
            let cause =
                known.map_or("unknown user".to_owned(), |_| format!("wrong password for {}", quoted(user)));
            return Err(AuthenticationError::new(cause)
                .telling("Authentication failed: Invalid username or password"));
        }
        check_authorization_id(authorization_id, user)?;
        Ok(ServerStep::Done { response: Vec::new(), identity: Identity::user(user) })
    }
}

/// Refuses a client that asks to act as somebody else.
pub(super) fn check_authorization_id(requested: &str, user: &str) -> Result<(), AuthenticationError> {
    if requested.is_empty() || requested == user {
        return Ok(());
    }
    Err(AuthenticationError::new(format!("{} asked to act as {}", quoted(user), quoted(requested))).telling(
        "Authentication failed: Client requested an authorization id that is different from username",
    ))
}

pub(super) fn client(module: &LoginModule) -> Result<ClientFactory, SettingError> {
    let message = Secret::new(format!("\0{}\0{}", module.require("username")?, module.require("password")?));
    Ok(Arc::new(move |_| Box::new(Client { message: Some(message.clone()) })))
}

struct Client {
    message: Option<Secret>,
}

impl ClientState for Client {
    fn step(&mut self, _challenge: &[u8]) -> Result<Option<Vec<u8>>, AuthenticationError> {
        Ok(self.message.take().map(|message| message.expose().into()))
    }
}
