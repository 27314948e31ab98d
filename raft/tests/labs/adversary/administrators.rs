//! Administrators who ask for any change or transfer, at any time, and who believe what they are
//! told.

use crate::cluster::Cluster;
use adversary::{Adversary, Dice, Task};
use labrpc::schema::Event;
use monitors::raft::Configurations;
use raft::core::{ChangeError, Membership, Role, Server, Term};
use scenario::{ScenarioResult, list, unmet};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// A request to change the membership.
struct Request {
    voters: Vec<Server>,
    /// The number of configurations that had been committed before it.
    committed_before: usize,
    /// Whether it went to a server that did not know of the latest leader.
    is_outdated: bool,
    /// Set if the answer says that the membership is unchanged.
    refusal: Option<(Server, ChangeError)>,
    task: Option<Task>,
}

#[derive(Clone)]
pub(crate) struct Administrators {
    cluster: Cluster,
    adversary: Adversary,
    dice: Rc<Dice>,
    configurations: Rc<RefCell<Configurations>>,
    /// The highest term that has had a leader.
    latest_term: Rc<Cell<Term>>,
    requests: Rc<RefCell<Vec<Request>>>,
    /// The number of unanswered requests for a transfer.
    open_transfers: Rc<Cell<u32>>,
}

impl Administrators {
    pub(crate) fn new(
        cluster: &Cluster,
        adversary: &Adversary,
        dice: &Rc<Dice>,
        voters: Vec<Server>,
    ) -> Administrators {
        let administrators = Administrators {
            cluster: cluster.clone(),
            adversary: adversary.clone(),
            dice: dice.clone(),
            configurations: Rc::new(RefCell::new(Configurations::new(voters))),
            latest_term: Rc::default(),
            requests: Rc::default(),
            open_transfers: Rc::default(),
        };

        let configurations = administrators.configurations.clone();
        let latest_term = administrators.latest_term.clone();
        adversary.monitor(Box::new(move |record| {
            configurations.borrow_mut().observe(record);
            if let Event::CoordElected { term, .. } = record.event {
                latest_term.set(latest_term.get().max(term));
            }
            Ok(())
        }));
        administrators
    }

    pub(super) fn has_open_transfer(&self) -> bool {
        self.open_transfers.get() > 0
    }

    /// Returns the voters and learners of the last committed configuration.
    pub(super) fn members(&self) -> Vec<Server> {
        let configurations = self.configurations.borrow();
        let mut members =
            [&configurations.latest().voters[..], &configurations.latest().learners].concat();
        members.sort_unstable();
        members
    }

    /// Sends a server a random request. `transfer_rate` is the percentage of transfers.
    pub(super) fn send_request(&self, server: Server, transfer_rate: u64) {
        if !self.dice.percent(transfer_rate) {
            self.change(server, self.draw_membership());
        } else {
            self.transfer(
                server,
                self.dice.percent(70).then(|| self.dice.pick(&self.cluster.all())),
            );
        }
    }

    fn draw_membership(&self) -> Membership {
        let servers = self.cluster.all();
        let voters = self.dice.sample(&servers, self.dice.pick(&[1..=2, 2..=3, 3..=3, 3..=5]));
        let learners =
            servers.into_iter().filter(|server| !voters.contains(server) && self.dice.percent(40));
        Membership::of(voters.clone()).with_learners(learners)
    }

    /// Starts the servers of a configuration and notes the request for it. Returns the request's
    /// number.
    fn prepare(&self, members: &Membership, is_outdated: bool) -> usize {
        for server in members.all() {
            self.adversary.recall(server);
        }
        let voters = members.voters().iter().copied().collect();
        let committed_before = self.configurations.borrow().committed.len();
        let mut requests = self.requests.borrow_mut();
        requests.push(Request { voters, committed_before, is_outdated, refusal: None, task: None });
        requests.len() - 1
    }

    pub(crate) fn change(&self, server: Server, members: Membership) {
        let Some(raft) = self.cluster.raft(server) else { return };
        let this = self.clone();
        let number = self.prepare(&members, raft.state().term < self.latest_term.get());
        let request =
            format!("to make {} the voters", list(&self.requests.borrow()[number].voters));
        let task = async move {
            match raft.change(members.clone()).await {
                Ok(()) => return this.complete(server, number, &members),
                Err(ChangeError::NotLeader(_)) => {}
                Err(error) => this.requests.borrow_mut()[number].refusal = Some((server, error)),
            }
            Ok(())
        };
        let task = self.adversary.spawn(server.into(), &request, Box::pin(task));
        self.requests.borrow_mut()[number].task = Some(task);
    }

    /// Checks that a change that is reported as done is committed, and shuts down the servers that
    /// it has removed.
    fn complete(&self, server: Server, number: usize, members: &Membership) -> ScenarioResult {
        let (requests, configurations) = (self.requests.borrow(), self.configurations.borrow());
        let Request { voters, committed_before: since, is_outdated, .. } = &requests[number];
        let committed = &configurations.committed[since - 1..];
        if !committed.iter().any(|committed| !committed.is_joint && committed.voters == *voters) {
            let latest = configurations.latest();
            let description = if latest.is_joint {
                "is joint"
            } else {
                &format!("has the voters {}", list(&latest.voters))
            };
            return Err(unmet(
                "§6",
                format!(
                    "{server} reported that {} are now the voters, but the last committed \
                     configuration {description}.",
                    list(voters)
                ),
                "It should report success only when the new configuration is committed. Until \
                 then, the old servers are still needed.",
                self.cluster.last_records(&[server]),
            ));
        }
        // Another request may need the old servers, unless it was made earlier and has been
        // answered.
        let is_running = |request: &Request| request.task.as_ref().is_some_and(Task::is_running);
        let is_only_request =
            number + 1 == requests.len() && !requests[..number].iter().any(is_running);
        let is_current =
            committed.last().is_some_and(|last| !last.is_joint && last.voters == *voters);
        drop(configurations);
        // A deposed leader may confirm the configuration that it has, although its successor has
        // added servers since.
        if is_only_request && is_current && self.dice.percent(70) && !is_outdated {
            for server in self.cluster.others(&Vec::from_iter(members.all())) {
                self.adversary.retire(server);
            }
        }
        Ok(())
    }

    fn transfer(&self, server: Server, to: Option<Server>) {
        let (Some(raft), cluster) = (self.cluster.raft(server), self.cluster.clone()) else {
            return;
        };
        let successor = to.map_or("any other voter".to_owned(), |to| to.to_string());
        let request = format!("to transfer leadership to {successor}");
        let open_transfers = self.open_transfers.clone();

        let task = async move {
            let term = raft.state().term;
            let members = raft.members();
            open_transfers.update(|count| count + 1);
            let result = raft.transfer(to).await;
            open_transfers.update(|count| count - 1);
            let state = raft.state();
            if result.is_ok()
                && to != Some(server)
                && (state.role, state.term) == (Role::Leader, term)
                && members.voters().len() > 1
            {
                return Err(unmet(
                    "thesis §3.10",
                    format!(
                        "{server} reported that it had transferred leadership to {successor}, but \
                         it is still the leader."
                    ),
                    "It should report success only when it is no longer the leader.",
                    cluster.last_records(&[server]),
                ));
            }
            Ok(())
        };
        self.adversary.spawn(server.into(), &request, Box::pin(task));
    }

    /// Waits until no change is in progress, and checks that each one was requested and not
    /// refused.
    pub(crate) async fn settle(&self) -> ScenarioResult {
        let cluster = &self.cluster;
        let is_quiet = || {
            let leader =
                cluster.leader_among(&self.members()).and_then(|leader| cluster.raft(leader));
            leader.is_some_and(|raft| {
                !raft.members().is_joint() && raft.state().commit_index == raft.state().last_index
            }) && cluster.agreed_leader(&self.members()).is_some()
        };
        if !self.adversary.wait_until(10_000, &is_quiet).await {
            cluster.await_leader(&self.members(), 5_000).await?;
            cluster.await_completion().await?;
        }
        let (requests, configurations) = (self.requests.borrow(), self.configurations.borrow());
        let simple_configurations = configurations
            .committed
            .iter()
            .enumerate()
            .filter(|(_, committed)| !committed.is_joint);
        for ((_, old), (position, new)) in
            simple_configurations.clone().zip(simple_configurations.skip(1))
        {
            let mut matching = requests.iter().filter(|request| {
                request.voters == new.voters && request.committed_before <= position
            });
            if let Some(Request { refusal: Some((server, error)), .. }) =
                matching.clone().next_back()
                && old.voters != new.voters
                && matching.all(|request| request.refusal.is_some())
            {
                return Err(unmet(
                    "§6",
                    format!(
                        "{server} answered `{error:?}` to a request to make {} the voters, but \
                         that change took effect.",
                        list(&new.voters)
                    ),
                    "That answer says that the membership is unchanged. If the change may still be \
                     completed, it should answer `NotLeader`.",
                    new.at
                        .map(|at| tracecheck::Witness {
                            at,
                            note: "the change is committed".to_owned(),
                        })
                        .into_iter()
                        .collect(),
                ));
            }
        }
        Ok(())
    }

    /// Checks that requests succeed when there are no faults, and are answered if they need a
    /// server that is down.
    pub(super) async fn check_service(&self) -> ScenarioResult {
        let cluster = &self.cluster;
        for _ in 0..2 {
            let members = self.draw_membership();
            self.prepare(&members, false);
            cluster.change(&cluster.all(), members.clone()).await?;
            cluster.await_members(&Vec::from_iter(members.all()), members.clone()).await?;
            self.check_transfer(&members, Some(self.dice.pick(&self.members()))).await?;
            self.check_transfer(&members, None).await?;
        }
        let (leader, _) = cluster.await_leader(&self.members(), 5_000).await?;
        let mut voters = self.configurations.borrow().latest().voters.clone();
        let victim = self.dice.pick(&cluster.others(&[leader]));
        // Any answer will do. Without one, the administrator would wait forever, and so would all
        // others.
        if voters.contains(&victim) {
            self.adversary.disable(&[victim]);
            cluster.request_transfer(leader, victim).await.map(drop)?;
        } else {
            voters.push(victim);
            let members = Membership::of(voters);
            self.adversary.recall(victim);
            self.adversary.disable(&[victim]);
            self.change(leader, members);
            self.adversary.await_tasks(60_000).await?;
        }
        self.adversary.heal();
        self.settle().await?;
        cluster.agree(b"last", &self.members()).await
    }

    /// Checks a transfer right after some commands, which the successor has to get first.
    async fn check_transfer(&self, members: &Membership, to: Option<Server>) -> ScenarioResult {
        let cluster = &self.cluster;
        self.settle().await?;
        cluster.agree(format!("at {}", cluster.seconds()).as_bytes(), &self.members()).await?;
        let (leader, _) = cluster.await_leader(&self.members(), 5_000).await?;
        cluster.propose_all(leader, "before the transfer ", 5).await;
        let result = match to {
            Some(to) => cluster.request_transfer(leader, to).await?,
            None => cluster.transfer_to_any(leader).await?,
        };
        let (successor, _) = cluster.await_leader(&self.members(), 5_000).await?;
        let is_correct = match to {
            Some(to) if !members.voters().contains(&to) => result == Err(ChangeError::NoVote),
            Some(to) => to == leader || (result.is_ok() && successor == to),
            None => members.voters().len() == 1 || (result.is_ok() && successor != leader),
        };
        if is_correct {
            return Ok(());
        }
        let to = to.map_or("any other voter".to_owned(), |to| to.to_string());
        Err(unmet(
            "thesis §3.10",
            format!(
                "Without faults, {leader} was asked to transfer leadership to {to}. It answered \
                 `{result:?}`, and {successor} is the leader; the voters are {}.",
                list(&Vec::from_iter(members.voters().iter().copied()))
            ),
            "It should bring a voter up to date and then let it take over, and answer `NoVote` for \
             any other server.",
            cluster.last_records(&[leader]),
        ))
    }
}
