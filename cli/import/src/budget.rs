//! Decides whether keys fit into a tenant's memory on one node, for an import and for the restore of a backup.

/// A tenant's memory on one node.
pub struct Budget<'a> {
    /// The limit.
    pub total_bytes: u64,
    /// The memory in use.
    pub used_bytes: u64,
    /// The name of the eviction policy.
    pub policy: &'a str,
    /// Whether the tenant evicts keys when it is full.
    pub can_evict: bool,
}

/// Whether keys can be written within a [`Budget`].
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// They fit, or eviction may free the memory.
    Fits,
    /// They fit only if those that replace no existing key need at most this many bytes.
    Tight(u64),
    /// Those without an expiry time exceed the budget, and the policy cannot evict them.
    Unevictable,
    /// They exceed the budget. The text advises the operator.
    TooLarge(&'static str),
}

/// Returns true if a policy evicts only keys with an expiry time.
pub fn is_volatile(policy: &str) -> bool {
    policy.starts_with("volatile-")
}

impl Budget<'_> {
    /// Checks keys that take `needed_bytes`, of which `lasting_bytes` have no expiry time. With `allow_partial`, they may evict
    /// each other.
    pub fn check(&self, needed_bytes: u64, lasting_bytes: u64, allow_partial: bool) -> Verdict {
        if is_volatile(self.policy) && lasting_bytes > self.total_bytes {
            Verdict::Unevictable
        } else if needed_bytes > self.total_bytes && !self.can_evict {
            Verdict::TooLarge("its policy is noeviction, so add memory or nodes")
        } else if needed_bytes > self.total_bytes && !allow_partial {
            Verdict::TooLarge("add memory or nodes, or pass --allow-partial to let it evict keys")
        } else if self.used_bytes + needed_bytes > self.total_bytes && !self.can_evict {
            Verdict::Tight(self.total_bytes.saturating_sub(self.used_bytes))
        } else {
            Verdict::Fits
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_verdict_depends_on_what_the_policy_can_evict() {
        let budget = |policy: &'static str| Budget {
            total_bytes: 100,
            used_bytes: 60,
            policy,
            can_evict: policy != "noeviction",
        };
        assert_eq!(budget("noeviction").check(40, 40, false), Verdict::Fits);
        assert_eq!(budget("noeviction").check(41, 0, false), Verdict::Tight(40));
        assert!(matches!(budget("noeviction").check(101, 0, true), Verdict::TooLarge(_)));
        assert_eq!(budget("lru").check(100, 100, false), Verdict::Fits);
        assert!(matches!(budget("lru").check(101, 0, false), Verdict::TooLarge(_)));
        assert_eq!(budget("lru").check(101, 101, true), Verdict::Fits);
        assert_eq!(budget("volatile-lru").check(101, 100, true), Verdict::Fits);
        assert_eq!(budget("volatile-lru").check(101, 101, true), Verdict::Unevictable);
    }
}
