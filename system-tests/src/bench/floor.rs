//! A baseline server that does only the minimum for a Produce request: receive, checksum, write and forward it to
//! the followers. Each node is one blocking thread, and the leader does not wait for its followers.

use std::fs::{self, File};
use std::io::{self, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use crc_fast::{CrcAlgorithm, checksum};
use rustix::time::{ClockId, clock_gettime};

use super::raw::Load;
use super::rows::Round;
use super::throughput::RAW_PRODUCED;
use super::{Measured, echo, in_parallel};
use crate::cluster::MIB;

/// Runs the `raw` benchmark's producer against this minimal server.
pub(super) fn measure(round: &Round<'_>) -> anyhow::Result<Measured> {
    let listeners = (0..round.plan.nodes).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)));
    let listeners = listeners.collect::<io::Result<Vec<_>>>()?;
    let addresses = listeners.iter().map(TcpListener::local_addr).collect::<io::Result<Vec<_>>>()?;
    let (leader, followers) = addresses.split_first().context("a cluster without nodes")?;
    let followers = followers.iter().map(TcpStream::connect).collect::<io::Result<Vec<_>>>()?;
    let mut leading = Some((followers, echo::response()?));
    let nodes = listeners.into_iter().map(|listener| (listener, leading.take().unwrap_or_default()));
    let nodes: Vec<_> = nodes.enumerate().collect();

    let (bytes, took, cpu_s) = std::thread::scope(|scope| {
        let servers = scope.spawn(|| {
            in_parallel(nodes, |(number, (listener, (followers, response)))| {
                let path = round.directory.join(format!("floor-{number}"));
                let used = serve(listener.accept()?.0, &path, followers, &response)?;
                Ok((used, path))
            })
        });
        let started = Instant::now();
        let bytes = Load::single(round.plan.shape()).fill(*leader, "floor", round.plan.round_bytes);
        let took = started.elapsed();
        // Unblock the leader's `accept` in case the client never connected.
        drop(TcpStream::connect(leader));
        let served = servers.join().ok().context("the floor panicked")??;
        let bytes = bytes?;
        let mut cpu_s = 0.0;
        for (used_s, path) in served {
            ensure!(fs::metadata(&path)?.len() >= bytes, "{} is incomplete", path.display());
            fs::remove_file(path)?;
            cpu_s += used_s;
        }
        anyhow::Ok((bytes, took, cpu_s))
    })?;

    let mib = bytes as f64 / MIB as f64;
    Ok(RAW_PRODUCED.into_iter().zip([mib / took.as_secs_f64(), cpu_s * 1024.0 / mib]).collect())
}

/// Handles frames until the peer disconnects, and returns the CPU seconds that this thread used. `response` is sent
/// after each frame. Followers do not reply, so they pass an empty one.
fn serve(stream: TcpStream, path: &Path, mut followers: Vec<TcpStream>, response: &[u8]) -> io::Result<f64> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(&stream);
    let mut file = File::create(path)?;
    let mut frame = Vec::new();

    loop {
        let mut length = [0; 4];
        match reader.read_exact(&mut length) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
            read => read?,
        }
        frame.resize(4 + u32::from_be_bytes(length) as usize, 0);
        let (prefix, body) = frame.split_at_mut(4);
        prefix.copy_from_slice(&length);
        reader.read_exact(body)?;
        std::hint::black_box(checksum(CrcAlgorithm::Crc32Iscsi, body));
        file.write_all(body)?;
        followers.iter_mut().try_for_each(|follower| follower.write_all(&frame))?;
        (&stream).write_all(response)?;
    }

    let used = clock_gettime(ClockId::ThreadCPUTime);
    Ok(used.tv_sec as f64 + used.tv_nsec as f64 / 1e9)
}
