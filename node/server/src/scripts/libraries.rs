//! Validates changes to a tenant's function libraries, for FUNCTION commands and for restores from a backup.
//!
//! Errors are complete RESP error lines, with Redis's text where Redis has the same error.

use crate::Server;
use predis_io::Pending;
use predis_meta::{Action, ClusterState};
use predis_persistence::saving::rdb::{self, RdbPath};
use predis_psync::printable;
use predis_script::Library;
use predis_shard::{ExpiredKeys, RdbContents};
use predis_types::TenantId;
use std::collections::{BTreeMap, BTreeSet};

/// The limit on the total size of the libraries that are loaded together, because they become one Raft log entry.
const MAX_LOAD_BYTES: usize = 96 << 10;

impl Server {
    /// Parses the source code of libraries.
    ///
    /// # Errors
    /// Fails if the sources are too large in total, or if one is not UTF-8 or not a valid library.
    pub fn parse_libraries<T: AsRef<[u8]>>(
        &self,
        tenant: TenantId,
        sources: &[T],
    ) -> Result<Vec<Library>, String> {
        let sources = || sources.iter().map(AsRef::as_ref);
        if sources().map(<[u8]>::len).sum::<usize>() > MAX_LOAD_BYTES
            || sources().any(|source| std::str::from_utf8(source).is_err())
        {
            return Err("ERR libraries must be valid UTF-8, and one command can load at most 96 KiB".into());
        }
        self.with_vm(tenant, |vm| sources().map(|source| vm.library(source)).collect())
    }

    /// Checks that libraries from a Redis can be loaded, each in a command of its own.
    ///
    /// # Errors
    /// The start of the library that cannot, and why.
    pub fn parse_each_library(&self, tenant: TenantId, sources: &[&[u8]]) -> Result<Vec<Library>, String> {
        let parse = |source: &&[u8]| {
            let first_line = source.split(|byte| *byte == b'\n').next().unwrap_or_default();
            let describe =
                |error: String| printable(&[b"library \"", first_line, b"\": ", error.as_bytes()].concat());
            self.parse_libraries(tenant, &[source]).map_err(describe)
        };
        Ok(sources.iter().map(parse).collect::<Result<Vec<_>, _>>()?.into_iter().flatten().collect())
    }

    /// Replaces the default tenant's keys and functions with those of `file`, or deletes them if there is none. The file's search
    /// indexes replace those of the same name. Others stay, because a file from elsewhere may not have brought its own.
    ///
    /// # Errors
    /// As [`rdb::replace_keys`], or if a library cannot be loaded.
    pub fn import_rdb<'a>(
        &'a self,
        file: Option<&'a RdbPath>,
        expired_keys: ExpiredKeys,
    ) -> Pending<'a, Result<RdbContents, String>> {
        Box::pin(async move {
            let tenant = TenantId::default();
            let contents = rdb::replace_keys(&self.storage, file, expired_keys).await?;
            let libraries = self.parse_each_library(tenant, &contents.libraries.sources())?;
            self.replace_libraries(tenant, "import", &libraries).await?;
            let indexes = contents
                .indexes
                .iter()
                .map(|(name, definition)| (name.to_owned(), Some(definition.to_vec())));
            self.change_indexes(tenant, "import", indexes.collect()).await?;
            Ok(contents)
        })
    }

    /// Makes `wanted` the tenant's only libraries. The audit log records `actor` as the author.
    ///
    /// # Errors
    /// Fails if the libraries conflict, or if the cluster metadata cannot be changed.
    pub fn replace_libraries<'a>(
        &'a self,
        tenant: TenantId,
        actor: &'a str,
        wanted: &'a [Library],
    ) -> Pending<'a, Result<(), String>> {
        Box::pin(async move {
            let is_wanted = |old: &Library| wanted.iter().any(|new| new.script.sha == old.script.sha);
            // Each step is one Raft log entry, whose size is limited.
            for step in 0..wanted.len().max(1) {
                let added = wanted.get(step..=step).unwrap_or_default();
                let is_removed =
                    |old: &Library| !is_wanted(old) || added.iter().any(|new| new.name == old.name);
                let state = self.context.meta.published().state;
                if let Some(action) = self.plan_library_change(tenant, &state, added, is_removed)? {
                    self.context.propose(actor, action).await.map_err(|error| error.to_string())?;
                }
            }
            Ok(())
        })
    }

    /// Returns the metadata action that removes the libraries for which `should_remove` is true and adds `added`, or `None`
    /// if that would change nothing.
    ///
    /// # Errors
    /// Fails if two libraries or two functions would have the same name.
    pub fn plan_library_change(
        &self,
        tenant: TenantId,
        state: &ClusterState,
        added: &[Library],
        should_remove: impl Fn(&Library) -> bool,
    ) -> Result<Option<Action>, String> {
        let (version, existing) = self.libraries(tenant, state);
        let (removed, kept): (Vec<&Library>, Vec<_>) =
            existing.iter().map(|library| &**library).partition(|library| should_remove(library));

        // Function names must be unique across all of the tenant's libraries, ignoring case.
        let mut library_names = BTreeSet::new();
        let mut function_names = BTreeSet::new();
        for library in kept.into_iter().chain(added) {
            if !library_names.insert(&library.name) {
                return Err(format!("ERR Library '{}' already exists", library.name));
            }
            for function in &library.functions {
                if !function_names.insert(function.name.to_lowercase()) {
                    return Err(format!("ERR Function {} already exists", function.name));
                }
            }
        }

        // `None` deletes a library. One that is both removed and added is replaced.
        let mut changes: BTreeMap<String, Option<String>> =
            removed.iter().map(|library| (library.name.clone(), None)).collect();
        for library in added {
            let source = String::from_utf8_lossy(&library.script.text).into_owned();
            changes.insert(library.name.clone(), Some(source));
        }
        changes.retain(|name, source| {
            state.libraries(tenant).and_then(|stored| stored.texts.get(name)) != source.as_ref()
        });
        Ok((!changes.is_empty()).then_some(Action::ChangeLibraries { tenant, version, texts: changes }))
    }
}
