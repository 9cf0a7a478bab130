//! Parses the log directory states and ballast sizes from a broker's `/metrics`.

use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

/// The port of the metrics listener.
pub(super) const PORT: u16 = 29_404;
const TIMEOUT: Duration = Duration::from_secs(2);
const CONTROLLER_STATE: &str = "plimsoll_controller_metadata_dir_state{state=\"";
const STATE: &str = "log_directory_state{";
const BALLAST: &str = "plimsoll_log_directory_ballast_bytes{path=\"";

/// Fetches a broker's `/metrics`.
pub(super) fn scrape(broker: IpAddr) -> io::Result<String> {
    get(broker, "/metrics")
}

/// Sends an HTTP GET to the broker's metrics port and returns the response, including headers.
pub(super) fn get(broker: IpAddr, path: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&SocketAddr::new(broker, PORT), TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream
        .write_all(format!("GET {path} HTTP/1.1\r\nHost: broker\r\nConnection: close\r\n\r\n").as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

/// Extracts each log directory's state, such as `online` or `saturated` (disk full), from the metrics text.
pub(super) fn directory_states(metrics: &str) -> Vec<(PathBuf, String)> {
    metrics.lines().filter_map(state).collect()
}

/// Extracts the size of each log directory's ballast from the metrics text. A released ballast has size 0.
pub(super) fn ballast_sizes(metrics: &str) -> impl Iterator<Item = (PathBuf, u64)> {
    metrics.lines().filter_map(|line| {
        let (path, bytes) = line.strip_prefix(BALLAST)?.rsplit_once("\"} ")?;
        Some((path.into(), bytes.parse().ok()?))
    })
}

/// The state of a controller's metadata directory, such as `repairing`.
pub(super) fn controller_state(metrics: &str) -> Option<&str> {
    metrics.lines().find_map(|line| line.strip_prefix(CONTROLLER_STATE)?.strip_suffix("\"} 1"))
}

/// Reads a line such as `plimsoll_log_directory_state{path="/a",state="online"} 1`.
fn state(line: &str) -> Option<(PathBuf, String)> {
    let (labels, value) = line.split_once(STATE)?.1.rsplit_once('}')?;
    let label = |name: &str| labels.split_once(&format!("{name}=\""))?.1.split('"').next();
    (value.trim() == "1").then(|| Some((label("path")?.into(), label("state")?.into())))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_current_state_is_parsed() {
        let line = |value| format!("plimsoll_log_directory_state{{path=\"/a\",state=\"saturated\"}} {value}");
        assert_eq!(state(&line(1)), Some(("/a".into(), "saturated".into())));
        assert_eq!(state(&line(0)), None);
        assert_eq!(state("plimsoll_leaders 1"), None);
    }
}
