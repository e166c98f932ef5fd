//! The order and timing of the story's chapters.

/// How long the killed node stays down at least, so that its incident is there to be seen.
const MIN_DOWN_S: f64 = 8.0;

/// How long the rollout takes to reach its pause.
const ROLLOUT_S: f64 = 15.0;

/// One step of the story.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Chapter {
    Traffic,
    Keys,
    SlowScript,
    Tenant,
    WorkloadChange,
    Kill,
    Restart,
    Savings,
    Rollout,
    End,
}

/// How far the run has come.
#[derive(Clone, Copy)]
pub(super) struct Progress {
    pub(super) elapsed_s: f64,
    /// The share of the workload that has been sent. It falls behind on a busy machine, and exceeds 1 when the workload repeats.
    pub(super) workload_share: f64,
    pub(super) has_workload_changed: bool,
    /// Whether a trainer runs that has not yet promoted or rejected a model.
    pub(super) awaits_verdict: bool,
}

/// The chapters that are still to come.
pub(super) struct Story {
    /// The length of the workload, of which most chapters' times are fractions.
    seconds: f64,
    /// The chapters that follow one another, last first.
    remaining: Vec<Chapter>,
    previous_at_s: f64,
    has_told_change: bool,
}

impl Story {
    pub(super) fn new(seconds: f64) -> Story {
        use Chapter::*;
        let remaining = vec![End, Rollout, Savings, Restart, Kill, Tenant, SlowScript, Keys, Traffic];
        Story { seconds, remaining, previous_at_s: 0.0, has_told_change: false }
    }

    /// Returns the next chapter if it is due. Each is returned once.
    pub(super) fn next(&mut self, progress: Progress) -> Option<Chapter> {
        let is_shop_introduced = !self.remaining.contains(&Chapter::Tenant);
        if progress.has_workload_changed && is_shop_introduced && !self.has_told_change {
            self.has_told_change = true;
            return Some(Chapter::WorkloadChange);
        }
        let chapter = *self.remaining.last()?;
        if !self.is_due(chapter, progress) {
            return None;
        }
        self.remaining.pop()
    }

    /// Records when the latest chapter ended. Starting nodes can take longer than the pause that should follow.
    pub(super) fn end_chapter(&mut self, elapsed_s: f64) {
        self.previous_at_s = elapsed_s;
    }

    fn is_due(&self, chapter: Chapter, progress: Progress) -> bool {
        // Drift and verdicts come after a number of requests, so the chapters between them have to wait for the load too.
        let share = progress.workload_share.min(progress.elapsed_s / self.seconds);
        let since_previous_s = progress.elapsed_s - self.previous_at_s;
        match chapter {
            Chapter::Traffic | Chapter::WorkloadChange => true,
            // The load starts before the narration, so it can also be ahead.
            Chapter::Keys | Chapter::SlowScript | Chapter::Tenant if progress.has_workload_changed => true,
            Chapter::Keys => share >= 0.1,
            Chapter::SlowScript => share >= 0.2,
            Chapter::Tenant => share >= 0.3,
            Chapter::Kill => share >= 0.5,
            Chapter::Restart => since_previous_s >= MIN_DOWN_S.max(self.seconds * 0.1),
            Chapter::Savings => share >= 0.9,
            // The rollout would disturb the experiment, so it waits for the verdict, but not for ever.
            Chapter::Rollout if progress.awaits_verdict => share >= 1.3,
            Chapter::Rollout => share >= 1.0,
            Chapter::End => since_previous_s >= ROLLOUT_S,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns each chapter with the second at which it is due.
    fn tell(seconds: f64, verdict_at_s: u32) -> Vec<(Chapter, u32)> {
        tell_slowly(seconds, verdict_at_s, 1)
    }

    fn tell_slowly(seconds: f64, verdict_at_s: u32, slowdown: u32) -> Vec<(Chapter, u32)> {
        let mut story = Story::new(seconds);
        let progress = |at_s: u32| Progress {
            elapsed_s: f64::from(at_s),
            workload_share: f64::from(at_s / slowdown) / seconds,
            has_workload_changed: at_s / slowdown >= 28,
            awaits_verdict: at_s < verdict_at_s,
        };
        let tell = |at_s| {
            let chapter = story.next(progress(at_s))?;
            story.end_chapter(f64::from(at_s));
            Some((chapter, at_s))
        };
        (0..1000).filter_map(tell).collect()
    }

    fn time_of(story: &[(Chapter, u32)], wanted: Chapter) -> u32 {
        story.iter().find(|(chapter, _)| *chapter == wanted).unwrap().1
    }

    #[test]
    fn the_default_story_ends_within_two_minutes_even_without_a_verdict() {
        let story = tell(75.0, u32::MAX);
        assert_eq!(story.len(), 10);
        assert_eq!(story.last(), Some(&(Chapter::End, 113)));
    }

    #[test]
    fn the_rollout_waits_for_the_verdict() {
        assert_eq!(time_of(&tell(75.0, 60), Chapter::Rollout), 75);
        assert_eq!(time_of(&tell(75.0, 85), Chapter::Rollout), 85);
    }

    #[test]
    fn a_busy_machine_tells_the_same_story() {
        let slow = tell_slowly(75.0, 240, 4);
        assert!(
            slow.iter().map(|(chapter, _)| chapter).eq(tell(75.0, 60).iter().map(|(chapter, _)| chapter))
        );
        assert!(time_of(&slow, Chapter::Rollout) > 240);
    }

    #[test]
    fn a_narration_that_starts_late_catches_up_in_order() {
        use Chapter::*;
        let mut story = Story::new(75.0);
        let progress = Progress {
            elapsed_s: 0.0,
            workload_share: 0.4,
            has_workload_changed: true,
            awaits_verdict: true,
        };
        let told: Vec<_> = std::iter::from_fn(|| story.next(progress)).collect();
        assert_eq!(told, [Traffic, Keys, SlowScript, Tenant, WorkloadChange]);
    }

    #[test]
    fn a_short_story_still_leaves_time_for_the_incident() {
        let story = tell(1.0, 0);
        assert_eq!(time_of(&story, Chapter::Restart) - time_of(&story, Chapter::Kill), 8);
    }
}
