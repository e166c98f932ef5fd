//! [`LoadedUsers`]: what a node's file said when the node last loaded or saved it. The next start applies the edits since then.

use crate::{ChannelDefault, UserList};
use predis_meta::ClusterState;
use std::collections::BTreeSet;

/// The start of the stored form, which is followed by the history and then by the lines of an ACL file.
const HEADER: &str = "# loaded-users 1";

/// The users in a node's file, at the time when the node last used it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadedUsers {
    pub(crate) list: UserList,
    /// The cluster's ACL history at that time. A line that it has gained since has come through another node.
    pub(crate) history: BTreeSet<u64>,
}

impl LoadedUsers {
    /// Describes a file with the users in `list`, which the cluster has just loaded or saved.
    pub fn new(list: &UserList, state: &ClusterState) -> LoadedUsers {
        let list = UserList { users: list.users.clone(), ..UserList::default() };
        LoadedUsers { history: list.extend_history(state).into_iter().collect(), list }
    }

    /// Returns the stored form.
    pub fn encode(&self) -> Vec<u8> {
        let history: Vec<String> = self.history.iter().map(|entry| format!(" {entry:x}")).collect();
        [format!("{HEADER}{}\n", history.concat()).into_bytes(), self.list.to_text()].concat()
    }

    /// Parses the stored form. Returns `None` if it is damaged.
    pub fn decode(bytes: &[u8]) -> Option<LoadedUsers> {
        let header = str::from_utf8(bytes.split(|byte| *byte == b'\n').next()?).ok()?;
        let history =
            header.strip_prefix(HEADER)?.split_whitespace().map(|entry| u64::from_str_radix(entry, 16).ok());
        let history: BTreeSet<u64> = history.collect::<Option<_>>()?;
        let list = UserList {
            users: UserList::parse(bytes, ChannelDefault::None).ok()?.users,
            ..UserList::default()
        };
        // The history has the list's fingerprint, which serves as its checksum.
        history.contains(&list.fingerprint()).then_some(LoadedUsers { list, history })
    }
}
