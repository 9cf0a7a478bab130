//! Awaits many futures together, in time that is linear in their number.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::future::JoinAll;
use tokio::task::coop::has_budget_remaining;

/// Like `futures::future::join_all`, but takes linear time under Tokio. The `futures` version takes quadratic time,
/// because it keeps polling the remaining futures after the task has used up its cooperative budget.
pub(crate) fn join_all<F: Future>(futures: impl IntoIterator<Item = F>) -> JoinAll<WithinBudget<F>> {
    futures::future::join_all(futures.into_iter().map(|future| WithinBudget(Box::pin(future))))
}

/// A future that is not polled while its task's Tokio cooperative budget is exhausted.
pub(crate) struct WithinBudget<F>(Pin<Box<F>>);

impl<F: Future> Future for WithinBudget<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        if has_budget_remaining() {
            return self.0.as_mut().poll(context);
        }
        // The task's budget is used up. Wake this future before returning `Pending`: when its futures wake
        // themselves, the `FuturesUnordered` inside `join_all` yields to the runtime instead of polling all the
        // remaining ones.
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::poll_fn;

    use super::*;

    #[tokio::test]
    async fn polls_are_linear_in_the_number_of_futures() {
        let polls = &Cell::new(0);
        let lock = &tokio::sync::RwLock::new(());
        let counted = |number| {
            let mut read = Box::pin(lock.read());
            poll_fn(move |context| {
                polls.set(polls.get() + 1);
                read.as_mut().poll(context).map(|_| number)
            })
        };
        let nested = (0..100).map(|outer| join_all((outer * 100..(outer + 1) * 100).map(counted)));
        assert_eq!(join_all(nested).await.concat(), Vec::from_iter(0..10_000));
        assert!(polls.get() <= 20_000, "{}", polls.get());
    }
}
