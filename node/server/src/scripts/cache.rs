//! One tenant's scripts on one node, by SHA-1 digest.
//!
//! As in Redis, a script of SCRIPT LOAD stays until SCRIPT FLUSH, whereas scripts that only came by EVAL are evicted to make
//! space for newer ones. Both kinds have a size limit.

use predis_script::Script;
use std::{collections::BTreeMap, sync::Arc};

/// SCRIPT LOAD is rejected if a tenant's loaded scripts would exceed this size.
pub(super) const MAX_LOADED_BYTES: usize = 64 << 20;

/// The size of one generation of evictable scripts. The cache keeps between one and two times this many bytes of the most
/// recently used ones.
const GENERATION_BYTES: usize = 16 << 20;

/// The memory that a cached script is assumed to use in addition to its source.
const SCRIPT_OVERHEAD_BYTES: usize = 256;

/// The error for a script that does not fit beside those that are loaded already.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct CacheFull;

/// The loaded scripts, and the evictable ones in two generations that approximate LRU eviction: a hit in the old generation
/// moves the script to the young one, and a full young generation replaces the old one.
#[derive(Default)]
pub(super) struct ScriptCache {
    loaded: Generation,
    young: Generation,
    old: Generation,
}

/// A set of scripts and their total size.
#[derive(Default)]
struct Generation {
    scripts: BTreeMap<String, Arc<Script>>,
    size_bytes: usize,
}

fn size_of_script(script: &Script) -> usize {
    script.text.len() + SCRIPT_OVERHEAD_BYTES
}

impl Generation {
    fn insert(&mut self, script: Arc<Script>) {
        self.scripts.entry(script.sha.clone()).or_insert_with(|| {
            self.size_bytes += size_of_script(&script);
            script
        });
    }

    fn remove(&mut self, sha: &str) -> Option<Arc<Script>> {
        let script = self.scripts.remove(sha)?;
        self.size_bytes -= size_of_script(&script);
        Some(script)
    }
}

impl ScriptCache {
    /// Returns the script with this digest in lower case, and counts that as a use.
    pub(super) fn get(&mut self, sha: &str) -> Option<Arc<Script>> {
        if let Some(script) = self.loaded.scripts.get(sha).or_else(|| self.young.scripts.get(sha)) {
            return Some(script.clone());
        }
        let script = self.old.remove(sha)?;
        self.insert_evictable(script.clone());
        Some(script)
    }

    /// Adds a script that may be evicted, unless it is loaded already.
    pub(super) fn insert_evictable(&mut self, script: Arc<Script>) {
        if self.is_loaded(&script.sha) {
            return;
        }
        self.old.remove(&script.sha);
        if self.young.size_bytes > GENERATION_BYTES {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.insert(script);
    }

    /// Adds a script that is never evicted, unless the loaded scripts would then exceed `limit_bytes`. Returns true if it was
    /// not loaded before.
    pub(super) fn insert_loaded(
        &mut self,
        script: Arc<Script>,
        limit_bytes: usize,
    ) -> Result<bool, CacheFull> {
        if self.is_loaded(&script.sha) {
            return Ok(false);
        }
        if self.loaded.size_bytes + size_of_script(&script) > limit_bytes {
            return Err(CacheFull);
        }
        self.young.remove(&script.sha);
        self.old.remove(&script.sha);
        self.loaded.insert(script);
        Ok(true)
    }

    /// Returns true if the script with this digest is never evicted.
    pub(super) fn is_loaded(&self, sha: &str) -> bool {
        self.loaded.scripts.contains_key(sha)
    }

    /// Iterates over the loaded scripts.
    pub(super) fn loaded(&self) -> impl Iterator<Item = &Arc<Script>> {
        self.loaded.scripts.values()
    }

    /// Returns the number of scripts of both kinds.
    pub(super) fn len(&self) -> usize {
        self.loaded.scripts.len() + self.young.scripts.len() + self.old.scripts.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a script of 1 MiB that is named after `number`.
    fn script(number: usize) -> Arc<Script> {
        static TEXT: [u8; 1 << 20] = [b' '; 1 << 20];
        Arc::new(Script { sha: number.to_string(), text: TEXT[..].into(), flags: None })
    }

    #[test]
    fn only_unused_scripts_of_eval_are_evicted() {
        let mut cache = ScriptCache::default();
        assert_eq!(cache.insert_loaded(script(0), MAX_LOADED_BYTES), Ok(true));
        // This one came by EVAL first, and comes by EVAL again afterwards.
        cache.insert_evictable(script(1));
        assert_eq!(cache.insert_loaded(script(1), MAX_LOADED_BYTES), Ok(true));
        cache.insert_evictable(script(1));
        assert_eq!(cache.len(), 2);

        for number in 2..200 {
            cache.insert_evictable(script(number));
            assert!(cache.get("2").is_some());
            assert!(cache.len() <= 2 + 2 * 16);
        }
        assert_eq!(["0", "1", "3", "199"].map(|sha| cache.get(sha).is_some()), [true, true, false, true]);
    }

    #[test]
    fn a_full_cache_rejects_new_loaded_scripts_and_keeps_the_old() {
        let mut cache = ScriptCache::default();
        let accepted =
            (0..100).filter(|number| cache.insert_loaded(script(*number), MAX_LOADED_BYTES).is_ok());
        assert_eq!(accepted.count(), 63);
        assert_eq!(cache.insert_loaded(script(0), MAX_LOADED_BYTES), Ok(false));
        assert_eq!(cache.insert_loaded(script(63), MAX_LOADED_BYTES), Err(CacheFull));
        assert_eq!(cache.len(), 63);
    }
}
