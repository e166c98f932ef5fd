//! The deadline of a call.

use crate::silence::{PAUSE_CHECK_INTERVAL, own_pause};
use predis_types::lock;
use std::{pin::Pin, sync::Mutex, time::Duration};
use tokio::time::{Instant, timeout_at};

/// A call's deadline. It is suspended while the call waits for a long command, and starts again afterwards.
pub(crate) struct Deadline {
    limit: Duration,
    /// `None` while it is suspended.
    at: Mutex<Option<Instant>>,
    /// Whether a pause of this process postpones it. An application has chosen its deadline, but a proxy's only bounds the wait
    /// for other nodes.
    excludes_pauses: bool,
}

impl Deadline {
    pub(crate) fn new(began: Instant, limit: Duration, excludes_pauses: bool) -> Deadline {
        Deadline { limit, at: Mutex::new(Some(began + limit)), excludes_pauses }
    }

    /// Returns half of the time that the call was given.
    pub(crate) fn half(&self) -> Duration {
        self.limit / 2
    }

    /// When the call ends at the earliest.
    pub(crate) fn earliest(&self) -> Instant {
        lock(&self.at).unwrap_or_else(|| Instant::now() + self.limit)
    }

    /// Gives the call its full time again.
    pub(crate) fn restart(&self) {
        *lock(&self.at) = Some(Instant::now() + self.limit);
    }

    pub(crate) async fn suspend<T>(&self, wait: impl Future<Output = T>) -> T {
        *lock(&self.at) = None;
        let output = wait.await;
        self.restart();
        output
    }

    /// Awaits `future`, or returns `None` once the deadline has passed.
    pub(crate) async fn bound<T>(&self, mut future: Pin<&mut impl Future<Output = T>>) -> Option<T> {
        loop {
            let wake_at = match *lock(&self.at) {
                Some(at) if self.excludes_pauses => {
                    let now = Instant::now();
                    at.clamp(now, now + PAUSE_CHECK_INTERVAL)
                }
                Some(at) => at,
                None => Instant::now() + self.limit,
            };
            if let Ok(output) = timeout_at(wake_at, &mut future).await {
                return Some(output);
            }
            if let Some(at) = &mut *lock(&self.at) {
                if self.excludes_pauses {
                    *at += own_pause(wake_at);
                }
                if *at <= wake_at {
                    return None;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{future::pending, pin::pin};
    use tokio::time::{advance, sleep};

    #[tokio::test(start_paused = true)]
    async fn a_pause_of_the_process_postpones_only_the_deadline_of_a_proxy() {
        for (excludes_pauses, expected_s) in [(false, 8), (true, 11)] {
            let began = Instant::now();
            let deadline = Deadline::new(began, Duration::from_secs(8), excludes_pauses);
            let call = pin!(async {
                sleep(Duration::from_millis(1_200)).await;
                advance(Duration::from_secs(4)).await;
                pending::<()>().await;
            });
            assert_eq!(deadline.bound(call).await, None);
            assert_eq!(began.elapsed().as_secs(), expected_s);
        }
    }
}
