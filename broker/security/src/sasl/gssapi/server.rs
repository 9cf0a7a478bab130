//! The server's side of GSSAPI.

use std::sync::Arc;

use super::context::Context;
use super::credential::{CredentialSource, Usage};
use super::library::Library;
use super::replay::Fingerprint;
use super::{NO_SECURITY_LAYER, NameRules, allows_no_layer};
use crate::sasl::error::quoted;
use crate::sasl::login_module::LoginModule;
use crate::sasl::server::{ServerFactory, ServerState};
use crate::sasl::settings::Settings;
use crate::sasl::{AuthenticationError, Identity, ServerStep, SettingError};

const RULES_KEY: &str = "sasl.kerberos.principal.to.local.rules";

pub(in crate::sasl) fn server(
    settings: &Settings<'_>,
    module: &LoginModule,
) -> Result<ServerFactory, SettingError> {
    let principal = module.get("principal").ok_or_else(|| {
        module.error(
            "GSSAPI needs a Krb5LoginModule with the options `principal` and `keyTab`. It is enabled unless \
             sasl.enabled.mechanisms names other mechanisms",
        )
    })?;
    super::check_jvm_options(settings)?;
    let library = Library::get().map_err(|reason| module.error(reason))?;
    let rules = NameRules::parse(&settings.list(RULES_KEY), library.default_realm());
    let rules = rules.map_err(|reason| settings.error(RULES_KEY, reason))?;
    let mut options = vec![("rcache", "none:".to_owned())];
    options.extend(module.get("keyTab").map(|path| ("keytab", path.to_owned())));
    let principal = (principal != "*").then(|| principal.to_owned());
    let source = CredentialSource { library, usage: Usage::Accept, principal, options };
    source.acquire().map_err(|reason| module.error(format!("cannot use the keytab: {reason}")))?;
    let acceptor = Arc::new(Acceptor { source, rules });
    Ok(Box::new(move || {
        let context = Context::new(library);
        Box::new(Server { acceptor: Arc::clone(&acceptor), context, user: None, has_offered: false })
    }))
}

struct Acceptor {
    source: CredentialSource,
    rules: NameRules,
}

struct Server {
    acceptor: Arc<Acceptor>,
    context: Context,
    /// The client's user name, set once its Kerberos ticket has been accepted.
    user: Option<String>,
    /// Whether the security layers have been offered.
    has_offered: bool,
}

impl ServerState for Server {
    fn is_slow(&self) -> bool {
        self.user.is_none()
    }

    fn step(&mut self, message: &[u8]) -> Result<ServerStep, AuthenticationError> {
        self.advance(message).map_err(|cause| AuthenticationError::new(format!("Kerberos: {cause}")))
    }
}

impl Server {
    fn advance(&mut self, message: &[u8]) -> Result<ServerStep, String> {
        let Some(user) = &self.user else {
            let reply = self.accept(message)?;
            return if reply.is_empty() { self.offer() } else { Ok(ServerStep::Challenge(reply)) };
        };
        if !self.has_offered {
            return self.offer();
        }
        // Check only the security layer that the client chose. As in Kafka, any authorization id in the message is
        // ignored, because the Kerberos ticket identifies the user.
        if !allows_no_layer(&self.context.verify(message)?) {
            return Err("the client chose a security layer that was not offered".to_owned());
        }
        Ok(ServerStep::Done { response: Vec::new(), identity: Identity::user(user) })
    }

    fn accept(&mut self, token: &[u8]) -> Result<Vec<u8>, String> {
        let fingerprint = Fingerprint::of(token).ok_or("the message is not an AP-REQ")?;
        let (principal, reply) = self.context.accept(&self.acceptor.source.acquire()?, token)?;
        if !fingerprint.is_first_use() {
            return Err(format!("the request of {} is a replay", quoted(&principal)));
        }
        let user = self.acceptor.rules.short_name(&principal);
        self.user =
            Some(user.ok_or_else(|| format!("{RULES_KEY} gives no name for {}", quoted(&principal)))?);
        Ok(reply)
    }

    fn offer(&mut self) -> Result<ServerStep, String> {
        self.has_offered = true;
        self.context.wrap(&NO_SECURITY_LAYER).map(ServerStep::Challenge)
    }
}
