//! What a server remembers about the cluster's members beyond its own log: the members that other
//! servers have reported, and the TLS key that each server uses. Both are stored in the file
//! `roster`.
//!
//! With TLS, only members may take part in the protocols between servers. A server's own log may be
//! too old to name them all, so it also believes the newest report from another member.

use crate::storage::background_file::BackgroundFile;
use crate::storage::directory::DataDir;
use kv_cluster::tls::KeyId;
use raft::core::{Index, Server};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;

const FILE: &str = "roster";

/// The members according to a server whose commit index was `index`.
#[derive(Default, Serialize, Deserialize)]
struct Report {
    index: Index,
    members: BTreeSet<Server>,
}

#[derive(Default, Serialize, Deserialize)]
struct RosterState {
    /// The report with the highest index. Without it, a server that has missed a change would
    /// refuse the new leader, and never catch up.
    newest: Report,
    keys: BTreeMap<Server, KeyId>,
}

/// The members according to this server's log.
pub(crate) struct LocalView {
    pub(crate) members: BTreeSet<Server>,
    pub(crate) commit_index: Index,
    pub(crate) last_index: Index,
}

pub(crate) struct Roster {
    pub(super) file: Rc<BackgroundFile>,
    state: RefCell<RosterState>,
}

impl Roster {
    pub(crate) fn open(dir: &DataDir) -> io::Result<Roster> {
        let state = match dir.read(FILE)?.filter(|text| !text.trim().is_empty()) {
            Some(text) => {
                serde_json::from_str(&text).map_err(|_| dir.invalid_line_error(FILE, &text))?
            }
            None => RosterState::default(),
        };
        Ok(Roster { file: BackgroundFile::new(dir, FILE), state: RefCell::new(state) })
    }

    /// Returns the members according to this server's log or the newest report, whichever is newer.
    /// If that is unclear, returns the members of both.
    pub(crate) fn members(&self, mut local: LocalView) -> BTreeSet<Server> {
        let Report { index, members } = &self.state.borrow().newest;
        // A report from beyond the end of the log replaces the log's members.
        if *index > local.last_index {
            local.members.clear();
        }
        // A report counts unless this server has committed later entries.
        if *index >= local.commit_index {
            local.members.extend(members);
        }
        local.members
    }

    /// Records the members according to a member with this commit index.
    pub(crate) fn record_report(&self, index: Index, mut members: BTreeSet<Server>) {
        let mut state = self.state.borrow_mut();
        // Two reports with the same index may differ in an uncommitted change, so keep both.
        if index == state.newest.index {
            members.extend(&state.newest.members);
        }
        if index >= state.newest.index {
            let has_changed = members != state.newest.members;
            state.newest = Report { index, members };
            if has_changed {
                self.save(&state);
            }
        }
    }

    /// Returns the key that a server is known to use.
    pub(crate) fn key(&self, server: Server) -> Option<KeyId> {
        self.state.borrow().keys.get(&server).cloned()
    }

    pub(crate) fn set_key(&self, server: Server, key: &KeyId) {
        let mut state = self.state.borrow_mut();
        if state.keys.get(&server) != Some(key) {
            state.keys.insert(server, key.clone());
            self.save(&state);
        }
    }

    /// Writes the file. A failure is not fatal, because other members report the same again.
    fn save(&self, state: &RosterState) {
        self.file.set(serde_json::to_string(state).expect("the keys of the map are text"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_view_determines_membership_across_restarts() {
        let folder = tempfile::tempdir().expect("a directory");
        let to_servers = |ids: &[u8]| ids.iter().copied().map(Server).collect::<BTreeSet<_>>();
        let open = || Roster::open(&DataDir::real(folder.path())).expect("the file is valid");
        let roster = open();
        roster.record_report(20, to_servers(&[1, 2, 4]));
        roster.record_report(10, to_servers(&[1, 2, 3]));
        roster.file.write_now().expect("the disk works");
        for roster in [roster, open()] {
            let members = |ids, commit_index, last_index| {
                roster.members(LocalView { members: to_servers(ids), commit_index, last_index })
            };
            // This server has missed that s4 replaced s3.
            assert_eq!(members(&[1, 2, 3], 9, 12), to_servers(&[1, 2, 4]));
            // It has just been told about s5.
            assert_eq!(members(&[1, 2, 4, 5], 20, 21), to_servers(&[1, 2, 4, 5]));
            // The removal of s4 is committed, and nobody has reported it yet.
            assert_eq!(members(&[1, 2], 22, 22), to_servers(&[1, 2]));
        }
    }
}
