//! The runtime for openraft: tokio, with seedable randomness and longer timeouts.
//!
//! openraft draws its election timeouts from the runtime. Inside [`seeded`], each task's draws are derived from the seed, so a
//! simulation is reproducible. Outside, they come from the operating system.
//!
//! openraft times a call out after one heartbeat interval. This runtime extends its timeouts, because the transport enforces its
//! own, which adapt to the measured latency.

use crate::transport::VOTE_SYNC_TIMEOUT;
use openraft::{AsyncRuntime, OptionalSend, TokioRuntime};
use predis_types::mix64;
use rand::{SeedableRng, rngs::SmallRng};
use std::{cell::Cell, future::Future, time::Duration};

tokio::task_local! {
    static SEED: Cell<u64>;
}

/// Runs a future, and every task that it spawns through openraft, with randomness derived from `seed`.
pub fn seeded<F: Future>(seed: u64, future: F) -> impl Future<Output = F::Output> {
    SEED.scope(Cell::new(seed), future)
}

/// Returns the next random number from this task's seed or, outside [`seeded`], from the operating system.
pub(crate) fn next_random() -> u64 {
    let next = SEED.try_with(|seed| {
        let drawn = mix64(seed.get());
        seed.set(drawn);
        drawn
    });
    next.unwrap_or_else(|_| rand::random())
}

/// The tokio runtime with seedable randomness.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SeededRuntime;

impl AsyncRuntime for SeededRuntime {
    type JoinError = tokio::task::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = tokio::task::JoinHandle<T>;
    type Sleep = tokio::time::Sleep;
    type Instant = tokio::time::Instant;
    type TimeoutError = tokio::time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = tokio::time::Timeout<T>;
    type ThreadLocalRng = SmallRng;
    type OneshotSender<T: OptionalSend> = <TokioRuntime as AsyncRuntime>::OneshotSender<T>;
    type OneshotReceiver<T: OptionalSend> = tokio::sync::oneshot::Receiver<T>;
    type OneshotReceiverError = tokio::sync::oneshot::error::RecvError;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        // A child gets a seed of its own, so that its draws do not depend on how tasks interleave.
        tokio::spawn(seeded(next_random(), future))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        tokio::time::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        tokio::time::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        tokio::time::timeout(duration + VOTE_SYNC_TIMEOUT, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        tokio::time::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        join_error.is_panic()
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        SmallRng::seed_from_u64(next_random())
    }

    fn oneshot<T>() -> (Self::OneshotSender<T>, Self::OneshotReceiver<T>)
    where
        T: OptionalSend,
    {
        TokioRuntime::oneshot()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::RngCore;

    async fn draws(seed: u64) -> Vec<u64> {
        seeded(seed, async {
            let mut drawn = vec![SeededRuntime::thread_rng().next_u64()];
            let child = SeededRuntime::spawn(async { SeededRuntime::thread_rng().next_u64() });
            drawn.push(child.await.unwrap());
            drawn
        })
        .await
    }

    #[tokio::test]
    async fn the_same_seed_gives_the_same_numbers() {
        assert_eq!(draws(1).await, draws(1).await);
        assert_ne!(draws(1).await, draws(2).await);
    }
}
