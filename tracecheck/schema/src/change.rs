//! The event for a membership change that a server reports as done.
//!
//! Decision: it is a `Logged` event with a fixed name, which every released reader accepts.
//! Rejected: a new action, because code that matches on all events would no longer compile.

use crate::{Event, Fields, Server};

const NAME: &str = "raftlab::change done";

impl Event {
    /// Creates the event for a server that reports the change to this configuration as done.
    pub fn change_done(voters: &[Server], learners: &[Server]) -> Event {
        let field = |name: &str, servers: &[Server]| {
            let names: Vec<String> = servers.iter().map(Server::to_string).collect();
            (name.to_owned(), names.join(",").into())
        };
        let fields = Fields::from([field("voters", voters), field("learners", learners)]);
        Event::Logged { name: NAME.to_owned(), fields, span: None }
    }

    /// Returns the voters and the learners if [`Event::change_done`] created this event.
    pub fn as_change_done(&self) -> Option<(Vec<Server>, Vec<Server>)> {
        let Event::Logged { name, fields, .. } = self else { return None };
        let servers = |field: &str| -> Option<Vec<Server>> {
            let names = fields.get(field)?.as_str()?.split_terminator(',');
            names.map(|name| name.parse().ok()).collect()
        };
        if name == NAME { servers("voters").zip(servers("learners")) } else { None }
    }
}
