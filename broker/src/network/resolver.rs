//! Resolves host names for outgoing connections.
//!
//! A lookup can take longer than its caller waits: five seconds, when the first name server is down. So each runs on
//! its own thread, and its answer is kept for the caller's next attempt.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

/// How long an answer may stand in for a slow lookup. Java caches answers for as long.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(30);
/// How long to wait for a lookup before using the previous answer.
const REFRESH_WAIT: Duration = Duration::from_millis(250);
/// A lookup that takes longer than this is logged.
const SLOW_LOOKUP: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The system's resolver. IP addresses do not touch its state, so simulated nodes share nothing through it.
pub(super) static RESOLVER: Resolver = Resolver::new(|host| Ok((host, 0).to_socket_addrs()?.collect()));

type Answer = Result<Vec<SocketAddr>, Arc<io::Error>>;

/// Runs at most one lookup at a time for each host.
pub(super) struct Resolver {
    look_up: fn(&str) -> io::Result<Vec<SocketAddr>>,
    state: Mutex<State>,
}

struct State {
    running: BTreeMap<String, watch::Receiver<Option<Answer>>>,
    /// The addresses of each host whose last lookup succeeded, and when it ended.
    known: BTreeMap<String, (Vec<SocketAddr>, Instant)>,
    warned: Option<Instant>,
}

impl Resolver {
    const fn new(look_up: fn(&str) -> io::Result<Vec<SocketAddr>>) -> Self {
        let state = State { running: BTreeMap::new(), known: BTreeMap::new(), warned: None };
        Self { look_up, state: Mutex::new(state) }
    }

    /// Like [`current`](Self::current), but returns a recent answer if the lookup is slow.
    pub(super) async fn recent(&'static self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        let mut current = std::pin::pin!(self.current(host, port));
        if let Ok(answer) = tokio::time::timeout(REFRESH_WAIT, &mut current).await {
            return answer;
        }
        let known = self.state.lock().known.get(host).cloned();
        match known {
            Some((addresses, time)) if time.elapsed() <= ANSWER_AGE_MAX => Ok(with_port(addresses, port)),
            _ => current.await,
        }
    }

    /// Looks up `host`, or waits for its running lookup.
    pub(super) async fn current(&'static self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        if let Ok(ip) = host.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(ip, port)]);
        }
        let mut lookup = self.start(host)?;
        let answer = lookup.wait_for(Option::is_some).await.map_err(io::Error::other)?.clone();
        match answer.unwrap_or(Ok(Vec::new())) {
            Ok(addresses) => Ok(with_port(addresses, port)),
            Err(error) => Err(io::Error::new(error.kind(), error)),
        }
    }

    fn start(&'static self, host: &str) -> io::Result<watch::Receiver<Option<Answer>>> {
        let mut state = self.state.lock();
        if let Some(lookup) = state.running.get(host) {
            return Ok(lookup.clone());
        }
        let (sender, lookup) = watch::channel(None);
        let owned_host = host.to_owned();
        // Not a task: the answer is also for callers on other runtimes, and a runtime would wait for it when it stops.
        std::thread::Builder::new().name("resolver".to_owned()).spawn(move || {
            sender.send_replace(Some(self.run(&owned_host)));
        })?;
        state.running.insert(host.to_owned(), lookup.clone());
        Ok(lookup)
    }

    fn run(&self, host: &str) -> Answer {
        let began = Instant::now();
        let answer = (self.look_up)(host).map_err(Arc::new);
        let elapsed = began.elapsed();

        let mut state = self.state.lock();
        state.running.remove(host);
        // A failure also ends the previous answer: the name may be gone, and its address given to another machine.
        state.known.retain(|name, (_, time)| name != host && time.elapsed() <= ANSWER_AGE_MAX);
        if let Ok(addresses) = &answer {
            state.known.insert(host.to_owned(), (addresses.clone(), Instant::now()));
        }
        if elapsed > SLOW_LOOKUP && state.warned.is_none_or(|time| time.elapsed() >= WARNING_INTERVAL) {
            state.warned = Some(Instant::now());
            drop(state);
            tracing::warn!(host, ?elapsed, "a DNS lookup was slow; check the name servers");
        }
        answer
    }
}

fn with_port(mut addresses: Vec<SocketAddr>, port: u16) -> Vec<SocketAddr> {
    for address in &mut addresses {
        address.set_port(port);
    }
    addresses
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU8, Ordering};

    use futures::FutureExt as _;
    use parking_lot::Condvar;

    use super::*;

    /// The number of lookups that have begun, and that may end.
    static BEGUN: AtomicU8 = AtomicU8::new(0);
    static ALLOWED: (Mutex<u8>, Condvar) = (Mutex::new(0), Condvar::new());

    /// Lookup N finds 127.0.0.N, except that the third fails.
    static SLOW: Resolver = Resolver::new(|_| {
        let number = BEGUN.fetch_add(1, Ordering::SeqCst) + 1;
        ALLOWED.1.wait_while(&mut ALLOWED.0.lock(), |allowed| *allowed < number);
        if number == 3 { Err(io::ErrorKind::NotFound.into()) } else { Ok(address(number, 0)) }
    });

    fn address(number: u8, port: u16) -> Vec<SocketAddr> {
        vec![([127, 0, 0, number], port).into()]
    }

    async fn end_lookup() {
        let mut lookup = SLOW.state.lock().running["node"].clone();
        *ALLOWED.0.lock() += 1;
        ALLOWED.1.notify_all();
        lookup.wait_for(Option::is_some).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_lookup_that_outlasts_its_callers_serves_their_next_attempt() {
        let attempt = async || tokio::time::timeout(Duration::from_secs(3), SLOW.recent("node", 9)).await;
        for _ in 0..10 {
            attempt().await.unwrap_err();
        }
        end_lookup().await;
        assert_eq!(BEGUN.load(Ordering::SeqCst), 1);
        assert_eq!(attempt().await.unwrap().unwrap(), address(1, 9));

        let (current, ()) = tokio::join!(biased; SLOW.current("node", 9), end_lookup());
        assert_eq!(current.unwrap(), address(2, 9));
        assert_eq!(attempt().await.unwrap().unwrap(), address(2, 9));

        let (current, ()) = tokio::join!(biased; SLOW.current("node", 9), end_lookup());
        assert_eq!(current.unwrap_err().kind(), io::ErrorKind::NotFound);
        attempt().await.unwrap_err();
        end_lookup().await;
    }

    #[tokio::test]
    async fn an_ip_address_needs_no_lookup() {
        static UNUSED: Resolver = Resolver::new(|_| panic!());
        assert_eq!(UNUSED.recent("127.0.0.7", 9).now_or_never().unwrap().unwrap(), address(7, 9));
    }
}
