//! The client's side of GSSAPI. With a keytab, the library gets and renews tickets by itself.

use std::sync::Arc;

use parking_lot::Mutex;

use super::context::Context;
use super::credential::{CredentialSource, Name, Usage};
use super::library::{Library, Oid};
use super::{NO_SECURITY_LAYER, allows_no_layer};
use crate::sasl::client::{ClientFactory, ClientState};
use crate::sasl::login_module::LoginModule;
use crate::sasl::settings::Settings;
use crate::sasl::{AuthenticationError, SettingError};

const SERVICE_KEY: &str = "sasl.kerberos.service.name";

pub(in crate::sasl) fn client(
    settings: &Settings<'_>,
    module: &LoginModule,
) -> Result<ClientFactory, SettingError> {
    let service = match (settings.get(SERVICE_KEY), module.get("serviceName")) {
        (Some(key), Some(option)) if key != option => Err("it differs from the JAAS option serviceName"),
        (key, option) => {
            key.or(option).ok_or("logging in by GSSAPI, the default mechanism, needs the service name")
        }
    };
    let service = service.map_err(|reason| settings.error(SERVICE_KEY, reason))?.to_owned();
    super::check_jvm_options(settings)?;
    let options = store_options(module)?;
    let library = Library::get().map_err(|reason| module.error(reason))?;
    let principal = module.get("principal").map(str::to_owned);
    let source =
        Arc::new(Mutex::new(CredentialSource { library, usage: Usage::Initiate, principal, options }));
    Ok(Arc::new(move |host| {
        let source = Arc::clone(&source);
        let context = Context::new(library);
        Box::new(Client { source, service: format!("{service}@{host}"), context, stage: Stage::Context })
    }))
}

fn store_options(module: &LoginModule) -> Result<Vec<(&'static str, String)>, SettingError> {
    if module.is_true("useKeyTab") {
        module.require("principal")?;
        let keytab = module.get("keyTab").unwrap_or("/etc/krb5.keytab");
        std::fs::File::open(keytab.strip_prefix("FILE:").unwrap_or(keytab))
            .map_err(|error| module.error(format!("cannot read the keytab {keytab}: {error}")))?;
        // Tickets stay in memory, so that a full disk does not prevent a login.
        Ok(vec![("client_keytab", keytab.to_owned()), ("ccache", format!("MEMORY:{}", uuid::Uuid::new_v4()))])
    } else if module.is_true("useTicketCache") {
        Ok(Vec::from_iter(module.get("ticketCache").map(|path| ("ccache", path.to_owned()))))
    } else {
        Err(module.error("GSSAPI needs a Krb5LoginModule with useKeyTab=true or useTicketCache=true"))
    }
}

struct Client {
    /// The Kerberos credentials. The lock is held while requesting tickets, so that concurrent connections reuse
    /// them.
    source: Arc<Mutex<CredentialSource>>,
    service: String,
    context: Context,
    stage: Stage,
}

enum Stage {
    Context,
    SecurityLayer,
    Done,
}

impl ClientState for Client {
    fn step(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, AuthenticationError> {
        let message = match self.stage {
            Stage::Context => self.initiate(challenge),
            Stage::SecurityLayer => self.choose_layer(challenge),
            Stage::Done => return Ok(None),
        };
        message
            .map(Some)
            .map_err(|cause| AuthenticationError::new(format!("Kerberos, for {}: {cause}", self.service)))
    }
}

impl Client {
    fn initiate(&mut self, challenge: &[u8]) -> Result<Vec<u8>, String> {
        let source = self.source.lock();
        let service = Name::import(source.library, &self.service, &Oid::SERVICE_NAME)?;
        let (is_complete, token) = self.context.initiate(&source.acquire()?, &service, challenge)?;
        if is_complete {
            self.stage = Stage::SecurityLayer;
        }
        Ok(token)
    }

    fn choose_layer(&mut self, offer: &[u8]) -> Result<Vec<u8>, String> {
        if !allows_no_layer(&self.context.verify(offer)?) {
            return Err("the server demands a security layer".to_owned());
        }
        self.stage = Stage::Done;
        self.context.wrap(&NO_SECURITY_LAYER)
    }
}
