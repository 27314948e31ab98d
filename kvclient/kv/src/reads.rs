//! Reads single keys or all keys with a prefix, from servers of any version.

use crate::Failure;
use crate::requester::Requester;
use kv_cluster::protocol::{Consistency, NodeError, Pairs, ReadInfo};
use kv_cluster::{HiddenPairs, NodeClient};
use kv_store::{Bytes, Command, Done, Keys, Operation, Read, ReadResult, Revision, Txn};
use labrpc::context;

/// Maximum number of keys per response. Servers return fewer if the values are large.
const PAGE_SIZE: u32 = 10_000;

/// Returns a request that needs no permission. A read of an arbitrary key would appear in the audit
/// log as the user's attempt to read it.
pub(crate) fn empty_transaction() -> Command {
    Command::Do(Operation::Txn(Txn::default()))
}

impl Requester {
    /// Returns the value of a key, if it exists.
    pub(crate) async fn read(
        &self,
        key: &Bytes,
        consistency: Consistency,
    ) -> Result<(Option<Bytes>, ReadInfo), Failure> {
        // List one key with this prefix. If the key exists, it sorts first among them.
        let read_first = async |node: &NodeClient| {
            node.pairs(context(), key.clone(), None, 1, consistency).await
        };
        match self.ask_if_supported(read_first).await? {
            Some(page) => {
                let pair = page.pairs.into_iter().next().filter(|pair| pair.key == *key);
                Ok((pair.map(|pair| pair.value), page.how))
            }
            None => self.read_legacy(key, consistency).await,
        }
    }

    /// Like [`read`](Self::read), for older servers. They respond with text, which is empty if the
    /// key does not exist; if the response is ambiguous, the store is queried.
    async fn read_legacy(
        &self,
        key: &Bytes,
        consistency: Consistency,
    ) -> Result<(Option<Bytes>, ReadInfo), Failure> {
        let text = String::from_utf8_lossy(key).into_owned();
        let stored =
            self.ask(async |node| node.read(context(), text.clone(), consistency).await).await?;
        let is_lossy = text.contains(char::REPLACEMENT_CHARACTER)
            || stored.value.contains(char::REPLACEMENT_CHARACTER);
        let text_value =
            if stored.value.is_empty() { None } else { Some(Bytes::from(&stored.value)) };
        if text_value.is_some() && !is_lossy {
            return Ok((text_value, stored.how));
        }

        let value = match self.find_in_store(&Read::of(Keys::One(key.clone())), consistency).await?
        {
            Some(result) => result.pairs.into_iter().next().map(|pair| pair.value),
            // Without the store, there is only text, so the response was exact.
            None => text_value,
        };
        Ok((value, stored.how))
    }

    /// Reads from the store. Returns `None` if the cluster has not migrated to it.
    pub(crate) async fn find_in_store(
        &self,
        read: &Read,
        consistency: Consistency,
    ) -> Result<Option<ReadResult>, Failure> {
        let find = async |node: &NodeClient| {
            Ok(match node.find(context(), read.clone(), consistency).await? {
                Ok(answer) => Ok(Some(answer)),
                // A server that does not run the store refuses the call as invalid.
                Err(NodeError::Invalid(_)) => Ok(None),
                Err(error) => Err(error),
            })
        };
        // The outer `None` means that the servers lack this call, and the inner one that they do
        // not run the store.
        let Some(Some(answer)) = self.ask_if_supported(find).await? else { return Ok(None) };
        match answer?.done {
            Done::Read(result) => Ok(Some(result)),
            _ => Ok(None),
        }
    }

    /// Returns whether the cluster runs the store, which accepts arbitrary bytes.
    pub(crate) async fn runs_store(&self) -> Result<bool, Failure> {
        let probe = async |node: &NodeClient| {
            Ok(match node.execute(context(), empty_transaction()).await? {
                // Only the store has permissions.
                Ok(_) | Err(NodeError::Auth(_)) => Ok(true),
                Err(NodeError::Invalid(_)) => Ok(false),
                Err(error) => Err(error),
            })
        };
        Ok(self.ask_if_supported(probe).await? == Some(true))
    }
}

/// Which pairs to read.
#[derive(Clone, Copy)]
pub(crate) struct Selection<'a> {
    pub(crate) prefix: &'a Bytes,
    pub(crate) consistency: Consistency,
    /// `None` reads the current pairs.
    pub(crate) revision: Option<Revision>,
}

/// All keys with a prefix, in order, page by page.
pub(crate) struct Pages<'a> {
    requester: &'a Requester,
    prefix: &'a Bytes,
    consistency: Consistency,
    revision: Option<Revision>,
    next: NextRequest,
}

/// The next request.
enum NextRequest {
    /// The pairs after this key.
    Pairs {
        after: Option<Bytes>,
    },
    /// The next page of text pairs from older servers, which can list only text. `count` is the
    /// number of keys so far.
    TextPairs {
        after: Option<String>,
        count: u64,
    },
    /// The pairs that older servers omit from their listing.
    Hidden(HiddenPairs),
    End,
}

impl<'a> Pages<'a> {
    pub(crate) fn new(
        requester: &'a Requester,
        Selection { prefix, consistency, revision }: Selection<'a>,
    ) -> Pages<'a> {
        Pages { requester, prefix, consistency, revision, next: NextRequest::Pairs { after: None } }
    }

    /// Returns the next page, or `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Pairs>, Failure> {
        loop {
            // Each method sets the following request, if there is one.
            let request = std::mem::replace(&mut self.next, NextRequest::End);
            let page = match request {
                NextRequest::Pairs { after } => self.fetch_pairs(after).await?,
                NextRequest::TextPairs { after, count } => {
                    Some(self.fetch_text_pairs(count, after).await?)
                }
                NextRequest::Hidden(pairs) => self.fetch_hidden_pairs(pairs).await?,
                NextRequest::End => return Ok(None),
            };
            if page.is_some() {
                return Ok(page);
            }
        }
    }

    /// Returns `None`, and falls back to text pairs, if the first request finds only older servers.
    async fn fetch_pairs(&mut self, after: Option<Bytes>) -> Result<Option<Pairs>, Failure> {
        let prefix = self.prefix;
        let consistency = self.consistency;
        let request = async |node: &NodeClient| {
            node.pairs(context(), prefix.clone(), after.clone(), PAGE_SIZE, consistency).await
        };
        let page = match (self.revision, &after) {
            (Some(revision), _) => Some(self.fetch_pairs_at(after.clone(), revision).await?),
            (None, None) => self.requester.ask_if_supported(request).await?,
            (None, Some(_)) => Some(self.requester.ask(request).await?),
        };
        self.next = match &page {
            None => NextRequest::TextPairs { after: None, count: 0 },
            Some(page) => match page.pairs.last() {
                Some(last) if page.more => NextRequest::Pairs { after: Some(last.key.clone()) },
                _ => NextRequest::End,
            },
        };
        Ok(page)
    }

    async fn fetch_pairs_at(
        &self,
        after: Option<Bytes>,
        revision: Revision,
    ) -> Result<Pairs, Failure> {
        if revision < 1 {
            return Err(Failure::Usage(format!(
                "invalid revision {revision}; the first revision is 1"
            )));
        }
        let prefix = self.prefix;
        let request = async |node: &NodeClient| {
            node.pairs_at(context(), prefix.clone(), after.clone(), revision).await
        };
        let Some(page) = self.requester.ask_if_supported(request).await? else {
            let reason = "cannot list an earlier revision: the servers run an earlier version. \
                          Upgrade one of them";
            return Err(Failure::Cluster(reason.to_owned()));
        };
        Ok(page?)
    }

    async fn fetch_text_pairs(
        &mut self,
        count: u64,
        after: Option<String>,
    ) -> Result<Pairs, Failure> {
        let consistency = self.consistency;
        let prefix = String::from_utf8_lossy(self.prefix);
        let list = async |node: &NodeClient| {
            node.list(context(), prefix.clone().into_owned(), after.clone(), PAGE_SIZE, consistency)
                .await
        };
        let page = self.requester.ask(list).await?;
        let count = count + page.keys.len() as u64;
        self.next = match page.keys.last_key_value() {
            Some((last, _)) if page.more => {
                NextRequest::TextPairs { after: Some(last.clone()), count }
            }
            _ => self.request_after_text(count).await?,
        };
        Ok(page.into())
    }

    /// Returns what follows the last text pair: a scan for hidden pairs if the store has more keys
    /// than were listed, and otherwise nothing.
    async fn request_after_text(&self, listed_count: u64) -> Result<NextRequest, Failure> {
        let hidden = HiddenPairs::with_prefix(self.prefix);
        let Some(count_read) = hidden.count_read() else { return Ok(NextRequest::End) };
        match self.requester.find_in_store(&count_read, self.consistency).await? {
            Some(total) if total.count > listed_count => Ok(NextRequest::Hidden(hidden)),
            _ => Ok(NextRequest::End),
        }
    }

    async fn fetch_hidden_pairs(
        &mut self,
        mut hidden: HiddenPairs,
    ) -> Result<Option<Pairs>, Failure> {
        let Some(read) = hidden.next_read() else { return Ok(None) };
        let mut result = self.requester.find_in_store(&read, self.consistency).await?;
        if result.is_none() {
            // If the servers' limit for a request was raised, a page may not fit into a response.
            let one_pair = Read { limit: Some(1), ..read };
            result = self.requester.find_in_store(&one_pair, self.consistency).await?;
        }
        let Some(result) = result else { return Ok(None) };
        // These reads have no log index or revision to report. `Pages::next` ends the listing.
        let read_info = ReadInfo { consistency: self.consistency, index: 0, age_ms: None };
        let pairs = hidden.advance(result);
        self.next = NextRequest::Hidden(hidden);
        Ok(Some(Pairs { pairs, more: true, revision: 0, how: read_info }))
    }
}
