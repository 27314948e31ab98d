//! Two-phase commit for transfers between accounts. s1 is the coordinator, and every other server
//! holds one account. The handlers rely on running to their end, even if the caller has given up.

use protocol::{Node, Server, context, publish};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tarpc::context::Context;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};
use tracing::{Instrument, info, instrument};

pub const COORDINATOR: Server = Server(1);
pub const INITIAL_BALANCE: i64 = 100;
const VOTE_TIMEOUT: Duration = Duration::from_millis(500);
const RETRY_DELAY: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Transfer {
    pub from: Server,
    pub to: Server,
    pub amount: i64,
}

#[tarpc::service]
pub trait Coordinate {
    /// Returns whether the transaction has committed, or `None` while it is running. Without a
    /// transfer, a transaction that the coordinator does not know is aborted.
    async fn decide(txn: u64, transfer: Option<Transfer>) -> Option<bool>;
}

#[tarpc::service]
pub trait Participate {
    /// Returns the vote.
    async fn prepare(txn: u64, change: i64) -> bool;
    async fn finish(txn: u64, commit: bool);
    /// Returns `None` while a transaction holds the account.
    async fn balance() -> Option<i64>;
}

/// Starts a server, at first and after each crash.
pub fn start(node: Node) {
    if node.id() == COORDINATOR.into() {
        let coordinator = Coordinator { node: node.clone(), decisions: Rc::default() };
        for (txn, commit) in node.load() {
            coordinator.remember(txn, commit);
        }
        node.serve(coordinator.serve());
        return;
    }

    let mut account =
        Account { balance: INITIAL_BALANCE, prepared: None, finished: BTreeMap::new() };
    for record in node.load() {
        account.apply(record);
    }
    let in_doubt = account.prepared;
    let participant = Participant { node: node.clone(), account: Rc::new(Mutex::new(account)) };
    if let Some((txn, _)) = in_doubt {
        tokio::spawn(participant.clone().resolve(txn));
    }
    node.serve(participant.serve());
}

#[derive(Clone)]
struct Coordinator {
    node: Node,
    /// `None` until the decision is on disk.
    decisions: Rc<RefCell<BTreeMap<u64, Option<bool>>>>,
}

impl Coordinator {
    fn remember(&self, txn: u64, commit: bool) {
        info!(txn, commit, "Decision stored");
        self.decisions.borrow_mut().insert(txn, Some(commit));
    }

    async fn collect_vote(&self, server: Server, txn: u64, change: i64) -> bool {
        let client = ParticipateClient::from(self.node.connect(server));
        let vote = timeout(VOTE_TIMEOUT, client.prepare(context(), txn, change)).await;
        matches!(vote, Ok(Ok(true)))
    }

    /// Tries only once, because participants ask for a decision that they have missed.
    fn announce(&self, transfer: Option<Transfer>, txn: u64, commit: bool) {
        for server in transfer.into_iter().flat_map(|transfer| [transfer.from, transfer.to]) {
            let client = ParticipateClient::from(self.node.connect(server));
            tokio::spawn(
                async move { client.finish(context(), txn, commit).await }.in_current_span(),
            );
        }
    }
}

impl Coordinate for Coordinator {
    async fn decide(self, _: Context, txn: u64, transfer: Option<Transfer>) -> Option<bool> {
        if let Some(decision) = self.decisions.borrow().get(&txn) {
            return *decision;
        }
        self.decisions.borrow_mut().insert(txn, None);

        // A participant votes once per transaction, so it cannot be on both sides of a transfer.
        let mut commit = false;
        if let Some(Transfer { from, to, amount }) = transfer
            && from != to
        {
            let votes = tokio::join!(
                self.collect_vote(from, txn, -amount),
                self.collect_vote(to, txn, amount)
            );
            commit = votes == (true, true);
        }

        self.node.store(&(txn, commit)).await;
        self.remember(txn, commit);
        self.announce(transfer, txn, commit);
        Some(commit)
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Record {
    Prepared { txn: u64, change: i64 },
    Finished { txn: u64, commit: bool },
}

struct Account {
    balance: i64,
    /// The transaction that holds the account, and its change.
    prepared: Option<(u64, i64)>,
    finished: BTreeMap<u64, bool>,
}

impl Account {
    /// Applies a record that is on disk.
    fn apply(&mut self, record: Record) {
        match record {
            Record::Prepared { txn, change } => {
                info!(txn, "Vote stored");
                self.prepared = Some((txn, change));
            }
            Record::Finished { txn, commit } => {
                info!(txn, commit, "Finished");
                if let Some((_, change)) = self.prepared.take()
                    && commit
                {
                    self.balance += change;
                }
                self.finished.insert(txn, commit);
            }
        }
        publish!(balance = self.balance, prepared = self.prepared.map(|(txn, _)| txn));
    }

    fn is_held_by(&self, txn: u64) -> bool {
        self.prepared.is_some_and(|(holder, _)| holder == txn)
    }
}

#[derive(Clone)]
struct Participant {
    node: Node,
    /// The lock is held during a write, so that no request sees a state that is not on disk.
    account: Rc<Mutex<Account>>,
}

impl Participant {
    async fn write(&self, account: &mut Account, record: Record) {
        self.node.store(&record).await;
        account.apply(record);
    }

    /// Asks for the decision until there is one. After a yes vote, only the coordinator may decide.
    async fn resolve(self, txn: u64) {
        let client = CoordinateClient::from(self.node.connect(COORDINATOR));
        loop {
            sleep(RETRY_DELAY).await;
            if !self.account.lock().await.is_held_by(txn) {
                return;
            }
            if let Ok(Some(commit)) = client.decide(context(), txn, None).await {
                self.finish(context(), txn, commit).await;
                return;
            }
        }
    }
}

impl Participate for Participant {
    #[instrument(skip_all, fields(txn = txn))]
    async fn prepare(self, _: Context, txn: u64, change: i64) -> bool {
        let mut account = self.account.lock().await;
        if account.prepared.is_none()
            && !account.finished.contains_key(&txn)
            && account.balance + change >= 0
        {
            self.write(&mut account, Record::Prepared { txn, change }).await;
            tokio::spawn(self.clone().resolve(txn).in_current_span());
        }
        let yes = account.is_held_by(txn);
        info!(yes, "Voted");
        yes
    }

    async fn finish(self, _: Context, txn: u64, commit: bool) {
        let mut account = self.account.lock().await;
        if account.is_held_by(txn) {
            self.write(&mut account, Record::Finished { txn, commit }).await;
        }
    }

    async fn balance(self, _: Context) -> Option<i64> {
        let account = self.account.lock().await;
        account.prepared.is_none().then_some(account.balance)
    }
}

/// Runs a transaction from a client, and returns whether it has committed.
#[instrument(skip(node, transfer))]
pub async fn transfer(node: &Node, txn: u64, transfer: Transfer) -> bool {
    let client = CoordinateClient::from(node.connect(COORDINATOR));
    retry(async || client.decide(context(), txn, Some(transfer)).await.ok()?).await
}

/// Reads an account from a client.
pub async fn balance(node: &Node, account: Server) -> i64 {
    let client = ParticipateClient::from(node.connect(account));
    retry(async || client.balance(context()).await.ok()?).await
}

async fn retry<T>(attempt: impl AsyncFn() -> Option<T>) -> T {
    loop {
        match attempt().await {
            Some(result) => return result,
            None => sleep(RETRY_DELAY).await,
        }
    }
}
