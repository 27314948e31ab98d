//! The node that a record is about, which is not always the node that recorded it.

use tracecheck_schema::{Event, Node, Record};

/// The position of a record in a table with a column for each node.
pub enum Placement {
    /// In the column of this node.
    Column(Node),
    /// Across all columns.
    Row,
}

/// Returns the position of a record.
pub fn placement(record: &Record) -> Placement {
    match (&record.event, record.at.node) {
        // A fault is shown in the affected server's column; a link fault is shown in the sender's
        // column.
        (
            Event::Crash { server_id } | Event::Pause { server_id } | Event::Resume { server_id },
            _,
        ) => Placement::Column((*server_id).into()),
        (Event::Cut { from, .. } | Event::Heal { from, .. } | Event::Lost { from, .. }, _) => {
            Placement::Column((*from).into())
        }
        (Event::RpcLost { from, .. }, _) => Placement::Column(*from),
        (Event::Printed { by: node @ (Node::Server(_) | Node::Client(_)), .. }, _) => {
            Placement::Column(*node)
        }
        (_, Node::Run | Node::Net) => Placement::Row,
        (_, node) => Placement::Column(node),
    }
}
