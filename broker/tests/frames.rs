//! Reads frames, for tests that relay a connection.

use tokio::io::{AsyncRead, AsyncReadExt as _};

/// Reads a request or a response. The result includes the 4-byte size.
pub(crate) async fn read_frame(from: &mut (impl AsyncRead + Unpin)) -> std::io::Result<Vec<u8>> {
    let size = from.read_u32().await?;
    let mut frame = size.to_be_bytes().to_vec();
    frame.resize(4 + size as usize, 0);
    from.read_exact(&mut frame[4..]).await?;
    Ok(frame)
}
