//! Matches each received AppendEntries to the request that was sent.
//!
//! A server records AppendEntry when it creates a message and Send when it sends it. Messages are
//! sent in creation order, so the k-th Send to a server corresponds to the k-th AppendEntry for
//! that server. The Recv record names the Send as its cause.

use super::log::{Log, last_of_each_term};
use crate::order::partition_point_near_end;
use crate::pairing::MAX_SENT_PER_LINK;
use crate::per_server::PerServer;
use std::collections::VecDeque;
use tracecheck_schema::{EntryId, Index, Server, Stamp, Term};

/// The contents of an AppendEntries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    /// The AppendEntry record.
    pub(crate) at: Stamp,
    pub(crate) term: Term,
    /// The leader's commit index.
    pub(crate) commit: Index,
    pub(crate) prev_index: Index,
    prev_term: Term,
    /// The index and term of the last entry of each term.
    terms: Vec<(Index, Term)>,
}

impl Request {
    pub(crate) fn new(
        at: Stamp,
        term: Term,
        commit: Index,
        prev_index: Index,
        prev_term: Term,
        entries: &[EntryId],
    ) -> Request {
        let terms = last_of_each_term(prev_index, entries, |EntryId(_, term, _)| *term).collect();
        Request { at, term, commit, prev_index, prev_term, terms }
    }

    /// Returns the last index that the request covers. Without entries, that is its prevLogIndex.
    pub(crate) fn last(&self) -> Index {
        self.terms.last().map_or(self.prev_index, |(index, _)| *index)
    }

    /// Whether the request shows that a log matches the leader's up to an index.
    pub(crate) fn verifies(&self, log: &Log, index: Index) -> bool {
        let index = index.max(self.prev_index);
        index <= self.last()
            && (index <= log.snapshot_index() || log.term_at(index) == self.term_at(index))
    }

    /// Returns the term of the request's entry at an index.
    pub(crate) fn term_at(&self, index: Index) -> Option<Term> {
        if index < self.prev_index {
            return None;
        }
        if index == self.prev_index {
            return Some(self.prev_term);
        }
        let (_, term) = self.terms.iter().find(|(last, _)| index <= *last)?;
        Some(*term)
    }
}

/// What is known about the request that a server is handling.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RequestLookup<'a> {
    Request(&'a Request),
    /// The request has been evicted by [`MAX_SENT_PER_LINK`] later ones on its link.
    Forgotten,
    /// The sender did not record the request.
    Unrecorded,
}

/// A request that has been sent.
#[derive(Clone, Debug)]
struct SentRequest {
    /// The incarnation and the sequence number of its Send, which order a sender's requests.
    key: (u32, u64),
    request: Request,
}

/// The messages from one server to another.
#[derive(Clone, Debug, Default)]
struct Link {
    /// The sender's incarnation.
    inc: u32,
    /// Messages that have been created but not yet sent.
    unsent: VecDeque<Request>,
    /// Sent messages, oldest first.
    sent: VecDeque<SentRequest>,
    /// Whether any older message has been evicted.
    has_evicted: bool,
}

/// All messages, keyed by sender and receiver.
#[derive(Clone, Debug, Default)]
pub(crate) struct Links(PerServer<PerServer<Link>>);

impl Links {
    fn link(&mut self, from: Server, to: Server, inc: u32) -> &mut Link {
        let link = self.0.get_mut(from).get_mut(to);
        if link.inc != inc {
            // After a restart, old unsent messages are lost, but old sent ones may still arrive.
            link.inc = inc;
            link.unsent.clear();
        }
        link
    }

    /// Adds an AppendEntry record.
    pub(crate) fn note_created(&mut self, from: Server, to: Server, request: Request) {
        self.link(from, to, request.at.inc).unsent.push_back(request);
    }

    /// Adds the Send record for an AppendEntries.
    pub(crate) fn note_sent(&mut self, from: Server, to: Server, term: Term, at: Stamp) {
        let link = self.link(from, to, at.inc);
        // Any unsent message from an earlier term has been discarded.
        while link.unsent.front().is_some_and(|first| first.term < term) {
            link.unsent.pop_front();
        }

        if link.unsent.front().is_none_or(|first| first.term != term) {
            return;
        }
        let Some(request) = link.unsent.pop_front() else { return };

        link.sent.push_back(SentRequest { key: (at.inc, at.seq), request });
        if link.sent.len() > MAX_SENT_PER_LINK {
            link.sent.pop_front();
            link.has_evicted = true;
        }
    }

    /// Returns the oldest AppendEntry that still had no Send after the link's last Send.
    pub(super) fn left_unsent(&self, from: Server, to: Server) -> Option<Stamp> {
        let link = self.0.get(from)?.get(to)?;
        let at = link.unsent.front()?.at;
        ((at.inc, at.seq) < link.sent.back()?.key).then_some(at)
    }

    /// Returns the message whose Send record is `cause`.
    pub(crate) fn find(&self, from: Server, to: Server, cause: Stamp) -> RequestLookup<'_> {
        let Some(link) = self.0.get(from).and_then(|links| links.get(to)) else {
            return RequestLookup::Unrecorded;
        };
        let key = (cause.inc, cause.seq);
        let index = partition_point_near_end(link.sent.len(), |index| link.sent[index].key < key);
        match link.sent.get(index) {
            Some(sent) if sent.key == key => RequestLookup::Request(&sent.request),
            _ if index == 0 && link.has_evicted => RequestLookup::Forgotten,
            _ => RequestLookup::Unrecorded,
        }
    }
}
