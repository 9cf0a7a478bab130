//! Runs the steps of SASL exchanges. Those that may block run on the blocking pool.

use bytes::Bytes;
use security::sasl::{AuthenticationError, ClientExchange, Mechanism, ServerExchange, ServerStep};
use tokio::sync::Semaphore;

/// The maximum number of blocking SASL steps that run concurrently for one mechanism.
const SLOW_STEPS_MAX: usize = 8;

/// Returns the semaphore that limits a mechanism's concurrent blocking steps. Password, OAuth and Kerberos logins
/// have separate limits, so that a stalled identity provider does not delay logins with other mechanisms.
fn threads(mechanism: Mechanism) -> &'static Semaphore {
    static PASSWORDS: Semaphore = Semaphore::const_new(SLOW_STEPS_MAX);
    static OAUTH: Semaphore = Semaphore::const_new(SLOW_STEPS_MAX);
    static KERBEROS: Semaphore = Semaphore::const_new(SLOW_STEPS_MAX);
    match mechanism {
        Mechanism::Plain | Mechanism::ScramSha256 | Mechanism::ScramSha512 => &PASSWORDS,
        Mechanism::OauthBearer => &OAUTH,
        Mechanism::Gssapi => &KERBEROS,
    }
}

pub(crate) async fn server_step(
    mut exchange: ServerExchange,
    message: Bytes,
) -> Result<(ServerExchange, ServerStep), AuthenticationError> {
    let is_slow = exchange.is_slow();
    let permit = if is_slow { threads(exchange.mechanism()).acquire().await.ok() } else { None };
    run(is_slow, move || {
        // Hold the permit inside the blocking task, which keeps running even if the connection closes.
        let _permit = permit;
        exchange.step(&message).map(|step| (exchange, step))
    })
    .await
}

pub(crate) async fn client_step(
    mut exchange: ClientExchange,
    challenge: Bytes,
) -> Result<(ClientExchange, Option<Vec<u8>>), AuthenticationError> {
    static THREADS: Semaphore = Semaphore::const_new(SLOW_STEPS_MAX);
    let permit = THREADS.acquire().await.ok();
    run(exchange.is_slow(), move || {
        let _permit = permit;
        exchange.step(&challenge).map(|message| (exchange, message))
    })
    .await
}

async fn run<T: Send + 'static>(
    is_slow: bool,
    step: impl FnOnce() -> Result<T, AuthenticationError> + Send + 'static,
) -> Result<T, AuthenticationError> {
    if !is_slow {
        return step();
    }
    tokio::task::spawn_blocking(step).await.map_err(|error| AuthenticationError::new(error.to_string()))?
}
