//! How a tenant's libraries of functions change, by a command or by a restore. Errors are Redis's lines.

use crate::Server;
use predis_meta::{Action, ClusterState};
use predis_script::Library;
use predis_types::TenantId;
use std::collections::{BTreeMap, BTreeSet};

/// What is loaded at once is one entry of the log.
const LOADED_BYTES: usize = 96 << 10;

impl Server {
    /// The libraries of these texts.
    pub fn read_libraries<T: AsRef<[u8]>>(
        &self,
        tenant: TenantId,
        texts: &[T],
    ) -> Result<Vec<Library>, String> {
        let texts = || texts.iter().map(AsRef::as_ref);
        if texts().map(<[u8]>::len).sum::<usize>() > LOADED_BYTES
            || texts().any(|text| std::str::from_utf8(text).is_err())
        {
            return Err("ERR the libraries of one command must be UTF-8, and 96 KiB at most".into());
        }
        self.with_machine(tenant, |machine| texts().map(|text| machine.library(text)).collect())
    }

    /// What removes the libraries that go and adds new ones, if that changes anything.
    pub fn change_libraries(
        &self,
        (tenant, state): (TenantId, &ClusterState),
        new: &[Library],
        goes: impl Fn(&Library) -> bool,
    ) -> Result<Option<Action>, String> {
        let (version, known) = self.libraries(tenant, state);
        let (gone, kept): (Vec<&Library>, Vec<_>) = known.iter().map(|old| &**old).partition(|old| goes(old));
        let (mut libraries, mut functions) = (BTreeSet::new(), BTreeSet::new());
        for library in kept.into_iter().chain(new) {
            if !libraries.insert(&library.name) {
                return Err(format!("ERR Library '{}' already exists", library.name));
            }
            if let Some(function) =
                library.functions.iter().find(|function| !functions.insert(function.name.to_lowercase()))
            {
                return Err(format!("ERR Function {} already exists", function.name));
            }
        }
        let mut texts: BTreeMap<String, Option<String>> =
            gone.iter().map(|library| (library.name.clone(), None)).collect();
        texts.extend(new.iter().map(|library| {
            (library.name.clone(), Some(String::from_utf8_lossy(&library.script.text).into_owned()))
        }));
        texts.retain(|name, text| {
            state.libraries(tenant).and_then(|old| old.texts.get(name)) != text.as_ref()
        });
        Ok((!texts.is_empty()).then_some(Action::ChangeLibraries { tenant, version, texts }))
    }
}
