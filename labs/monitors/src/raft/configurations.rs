//! Tracks the cluster configurations that have been committed, so that scenarios can compare them
//! with the answers to requests for membership changes.

use labrpc::schema::{Event, Index, Record, Server, Stamp, Term};
use raftlab_types::sorted::SortedMap;

/// A configuration in the log.
#[derive(Clone, Debug)]
pub struct Configuration {
    pub voters: Vec<Server>,
    pub learners: Vec<Server>,
    pub is_joint: bool,
    /// The record in which it was committed; `None` until then, and for the initial configuration.
    pub at: Option<Stamp>,
}

pub struct Configurations {
    /// The configurations that any server has appended, by the index and term of their entries.
    appended: SortedMap<(Index, Term), Configuration>,
    /// In the order of the log, beginning with the initial one.
    pub committed: Vec<Configuration>,
    commit_index: Index,
}

impl Configurations {
    pub fn new(voters: Vec<Server>) -> Configurations {
        let initial = Configuration { voters, learners: Vec::new(), is_joint: false, at: None };
        Configurations { appended: SortedMap::default(), committed: vec![initial], commit_index: 0 }
    }

    pub fn observe(&mut self, record: &Record) {
        match &record.event {
            Event::ConfigEntry { index, entry_term, voters, voters_outgoing, learners } => {
                let configuration = Configuration {
                    voters: voters.clone(),
                    learners: learners.clone(),
                    is_joint: !voters_outgoing.is_empty(),
                    at: None,
                };
                self.appended.insert((*index, *entry_term), configuration);
            }
            Event::CoordCommit { index, entry_term, .. } if *index > self.commit_index => {
                self.commit_index = *index;
                if let Some(appended) = self.appended.get(&(*index, *entry_term)) {
                    self.committed.push(Configuration { at: Some(record.at), ..appended.clone() });
                }
            }
            _ => {}
        }
    }

    pub fn latest(&self) -> &Configuration {
        self.committed.last().expect("there is an initial configuration")
    }
}
