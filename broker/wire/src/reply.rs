//! Waits for the reply to a request that was queued for another task.

use tokio::sync::{mpsc, oneshot};

/// Waits for `reply`. Returns `None` if the receiving task has dropped the request or its end of `queue`.
///
/// This also watches `queue`, because awaiting only `reply` could hang forever. A request that is queued just as the
/// task exits stays in the channel for as long as `queue` exists, so its reply sender is never dropped.
pub async fn receive<T, R>(mut reply: oneshot::Receiver<T>, queue: &mpsc::Sender<R>) -> Option<T> {
    tokio::select! {
        biased;
        reply = &mut reply => reply.ok(),
        () = queue.closed() => reply.try_recv().ok(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn a_request_that_is_queued_while_the_task_ends_has_no_reply() {
        let ((queue, requests), (request, mut reply)) = (mpsc::channel(1), oneshot::channel::<u8>());
        let permit = queue.reserve().await.unwrap();
        drop(requests);
        permit.send(request);
        assert_eq!(reply.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        assert_eq!(tokio::time::timeout(Duration::from_secs(60), receive(reply, &queue)).await, Ok(None));
    }

    #[tokio::test]
    async fn the_last_reply_of_a_task_arrives() {
        let ((queue, requests), (request, reply)) = (mpsc::channel::<()>(1), oneshot::channel());
        request.send(7).unwrap();
        drop(requests);
        assert_eq!(receive(reply, &queue).await, Some(7));
    }
}
