//! Relays bytes without parsing them.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::sync::mpsc;

const CHUNK_BYTES: usize = 64 << 10;

/// Copies in both directions until both have ended, or one fails. Each direction ends separately, with a half-close.
///
/// `hold` is called after each read, and the result of the read is passed on when the returned future completes. This
/// applies to the end of the stream and to errors as well as to data. Meanwhile, up to `read_ahead` further chunks
/// are read.
pub(super) async fn relay<F: Future<Output = io::Result<()>>>(
    client: impl AsyncRead + AsyncWrite,
    node: impl AsyncRead + AsyncWrite,
    read_ahead: usize,
    hold: impl Fn() -> F,
) -> anyhow::Result<()> {
    let (from_client, to_client) = split(client);
    let (from_node, to_node) = split(node);
    tokio::try_join!(
        copy(from_client, to_node, read_ahead, &hold),
        copy(from_node, to_client, read_ahead, &hold)
    )?;
    Ok(())
}

async fn copy<F: Future<Output = io::Result<()>>>(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    read_ahead: usize,
    hold: &impl Fn() -> F,
) -> io::Result<()> {
    let (sender, mut chunks) = mpsc::channel(read_ahead);
    let read = async move {
        let mut buffer = Vec::with_capacity(CHUNK_BYTES);
        while let Ok(slot) = sender.reserve().await {
            buffer.clear();
            let chunk = from.read_buf(&mut buffer).await.map(|_| buffer.clone());
            let is_last = buffer.is_empty();
            slot.send((chunk, hold()));
            if is_last {
                break;
            }
        }
        Ok(())
    };
    let write = async {
        while let Some((chunk, held)) = chunks.recv().await {
            held.await?;
            to.write_all(&chunk?).await?;
            to.flush().await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}
