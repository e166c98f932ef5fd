//! The runtime for openraft: tokio, with seedable randomness.
//!
//! openraft draws its election timeouts from the runtime. Inside [`seeded`], each task's draws are derived from the seed, so a
//! simulation is reproducible. Outside, they come from the operating system.

use openraft::{AsyncRuntime, OptionalSend};
use openraft_rt_tokio::{TokioInstant, TokioMpsc, TokioMutex, TokioOneshot, TokioRuntime, TokioWatch};
use predis_types::mix64;
use rand::{SeedableRng, rngs::SmallRng};
use std::{cell::Cell, time::Duration};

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
#[derive(Debug)]
pub struct SeededRuntime(TokioRuntime);

impl AsyncRuntime for SeededRuntime {
    type JoinError = tokio::task::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = tokio::task::JoinHandle<T>;
    type Sleep = tokio::time::Sleep;
    type Instant = TokioInstant;
    type TimeoutError = tokio::time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = tokio::time::Timeout<T>;
    type ThreadLocalRng = SmallRng;
    type Mpsc = TokioMpsc;
    type Watch = TokioWatch;
    type Oneshot = TokioOneshot;
    type Mutex<T: OptionalSend + 'static> = TokioMutex<T>;

    fn new(threads: usize) -> SeededRuntime {
        SeededRuntime(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }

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
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        tokio::time::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        join_error.is_panic()
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        SmallRng::seed_from_u64(next_random())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::Rng;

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
