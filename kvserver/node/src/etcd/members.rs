//! etcd's Cluster service: lists, adds, updates, removes and promotes members.
//!
//! A server's number is its member ID: s3 has ID 3. A member that has been added but not started
//! exists only as an [announcement](crate::membership::announcements): an entry in the replicated
//! state with its future ID and URLs. *Running* members are those in Raft's configuration.

use crate::access::audit::{self, Attempt};
use crate::etcd::context::ServerContext;
use crate::etcd::messages::{
    Member, MemberAddRequest, MemberAddResponse, MemberIdRequest, MemberListRequest,
    MemberUpdateRequest, MembersResponse,
};
use crate::etcd::status::{Code, Status};
use crate::membership::announcements::{AddedMember, Announcements, MovedMember, address_of};
use crate::requests::metadata::Metadata;
use futures::future::join_all;
use kv_cluster::protocol::{self, NodeError, NodeRpc};
use kv_store::{Requirement, Revision};
use labrpc::context;
use raftlab_types::Server;

/// The revision in the header of a list of members, which is independent of the keys.
const NO_REVISION: Revision = 0;

fn not_found() -> Status {
    Status::new(Code::NotFound, "etcdserver: member not found")
}

pub(crate) fn member_id(id: u64) -> Result<Server, Status> {
    match u8::try_from(id) {
        Ok(id) if id > 0 => Ok(Server(id)),
        _ => Err(not_found()),
    }
}

/// Checks that URLs are valid, and that no member other than `owner` has one of them.
fn check_urls(
    urls: &[String],
    owner: Option<Server>,
    running_members: &[protocol::Member],
    announcements: &Announcements,
) -> Result<(), Status> {
    let addresses: Option<Vec<&str>> = urls.iter().map(|url| address_of(url)).collect();
    let Some(addresses) = addresses.filter(|addresses| !addresses.is_empty()) else {
        return Err(Status::invalid("etcdserver: given member URLs are invalid"));
    };

    // Collect the addresses that the other members have, or are going to have.
    let mut taken = Vec::new();
    for member in running_members.iter().filter(|member| Some(member.server) != owner) {
        taken.push(member.address.as_str());
        if let Some(moved) = announcements.moved.get(&member.server)
            && moved.from == member.address
        {
            taken.extend(moved.urls.iter().filter_map(|url| address_of(url)));
        }
    }
    for (_, added) in announcements.added.iter().filter(|(server, _)| Some(**server) != owner) {
        taken.extend(added.urls.iter().filter_map(|url| address_of(url)));
    }

    if addresses.iter().any(|address| taken.contains(address)) {
        return Err(Status::new(Code::FailedPrecondition, "etcdserver: Peer URLs already exists"));
    }
    Ok(())
}

impl ServerContext {
    pub(crate) async fn list_members(
        &self,
        request: &MemberListRequest,
    ) -> Result<MembersResponse, Status> {
        if request.linearizable {
            self.catch_up().await?;
        }

        let peers = &self.session.node.health.peers;
        join_all(peers.members().map(|(server, _)| peers.fetch_etcd_address(server))).await;
        let running_members = self.node_status().await.members;
        let Announcements { mut added, moved, .. } = Announcements::read(self.replica()?);
        added.retain(|server, _| running_members.iter().all(|member| member.server != *server));

        // List the running members with any URLs that were announced for them, and then the others.
        let started = running_members.into_iter().map(|member| Member {
            ID: member.server.0.into(),
            name: member.server.to_string(),
            peerURLs: match moved.get(&member.server) {
                Some(MovedMember { from, urls }) if *from == member.address => urls.clone(),
                _ => vec![format!("{}://{}", self.session.scheme(), member.address)],
            },
            clientURLs: self.session.client_url(&member).into_iter().collect(),
            isLearner: !member.votes,
        });
        let mut members: Vec<Member> =
            started.chain(added.into_iter().map(unstarted_member)).collect();
        members.sort_by_key(|member| member.ID);
        Ok(MembersResponse { header: self.header(NO_REVISION), members })
    }

    /// Returns the members after a change, or none if this server cannot confirm that they are
    /// current.
    async fn members_after_change(&self) -> MembersResponse {
        let response = self.list_members(&MemberListRequest { linearizable: true }).await;
        response.unwrap_or_else(|_| MembersResponse {
            header: self.header(NO_REVISION),
            members: Vec::new(),
        })
    }

    /// Returns the members that have started, and the announcements, including all completed
    /// changes.
    async fn current_members(&self) -> Result<(Vec<protocol::Member>, Announcements), Status> {
        self.catch_up().await?;
        Ok((self.node_status().await.members, Announcements::read(self.replica()?)))
    }

    /// Applies `change` to the announcements and replicates the result, with the client's rights.
    /// Records `action` in the audit log.
    async fn update_announcements<T>(
        &self,
        action: &str,
        change: impl Fn(&mut Announcements) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let caller = self.authorize(Attempt::new(action, Requirement::Root)).await?;
        let execute = async |command| self.session.clone().execute(context(), command).await;
        let result = Announcements::update(self.replica()?, execute, change).await;
        let outcome = result.as_ref().map_err(|error| &error.text);
        audit::record(&self.session.client, &caller, action, &outcome);
        result
    }

    /// Announces a new member. It enters Raft's configuration only when it starts and asks to join.
    pub(crate) async fn add_member(
        &self,
        request: &MemberAddRequest,
    ) -> Result<MemberAddResponse, Status> {
        let (running, _) = self.current_members().await?;
        let added = AddedMember { urls: request.peerURLs.clone(), is_learner: request.isLearner };
        let add = |announcements: &mut Announcements| {
            check_urls(&added.urls, None, &running, announcements)?;
            let id = announcements
                .next_id(self.session.node.admission.address_book.servers())
                .map_err(|error| Status::new(Code::ResourceExhausted, error.to_string()))?;
            announcements.added.insert(id, added.clone());
            Ok::<_, Status>(id)
        };
        let action = format!("announce a member at {}", added.urls.join(", "));
        let server = self.update_announcements(&action, add).await?;
        let MembersResponse { header, members } = self.members_after_change().await;
        Ok(MemberAddResponse { header, member: Some(unstarted_member((server, added))), members })
    }

    /// Announces new peer URLs for a member.
    pub(crate) async fn update_member(
        &self,
        request: &MemberUpdateRequest,
    ) -> Result<MembersResponse, Status> {
        let server = member_id(request.ID)?;
        let (running_members, _) = self.current_members().await?;
        let update = |announcements: &mut Announcements| {
            let urls = request.peerURLs.clone();
            if let Some(member) = running_members.iter().find(|member| member.server == server) {
                let moved = MovedMember { from: member.address.clone(), urls };
                announcements.moved.insert(server, moved);
            } else if let Some(added) = announcements.added.get_mut(&server) {
                added.urls = urls;
            } else {
                return Err(not_found());
            }
            check_urls(&request.peerURLs, Some(server), &running_members, announcements)
        };

        let action = format!("move server {server} to {}", request.peerURLs.join(", "));
        self.update_announcements(&action, update).await?;
        Ok(self.members_after_change().await)
    }

    pub(crate) async fn remove_member(
        &self,
        request: &MemberIdRequest,
    ) -> Result<MembersResponse, Status> {
        let server = member_id(request.ID)?;
        let (running_members, announcements) = self.current_members().await?;
        if running_members.iter().all(|member| member.server != server)
            && !announcements.added.contains_key(&server)
        {
            return Err(not_found());
        }

        if server == self.me {
            // List the members before leaving, because a removed server no longer receives the log,
            // and could not catch up afterwards.
            let mut response =
                self.list_members(&MemberListRequest { linearizable: false }).await?;
            response.members.retain(|member| member.ID != request.ID);
            self.session.clone().leave(context(), server).await?;
            return Ok(response);
        }

        self.session.clone().leave(context(), server).await?;
        Ok(self.members_after_change().await)
    }

    pub(crate) async fn promote_member(
        &self,
        request: &MemberIdRequest,
    ) -> Result<MembersResponse, Status> {
        let server = member_id(request.ID)?;
        let (running_members, announcements) = self.current_members().await?;

        let promotion_error = |requirement| {
            Status::new(
                Code::FailedPrecondition,
                format!("etcdserver: can only promote {requirement}"),
            )
        };
        let not_in_sync_error = || promotion_error("a learner member which is in sync with leader");
        match running_members.iter().find(|member| member.server == server) {
            Some(member) if member.votes => return Err(promotion_error("a learner member")),
            Some(_) => {}
            None if announcements.is_learner(server) => return Err(not_in_sync_error()),
            None if announcements.added.contains_key(&server) => {
                return Err(promotion_error("a learner member"));
            }
            None => return Err(not_found()),
        }

        // The member is a running learner. Asking to add it again makes it a voter if it has caught
        // up.
        match self.session.clone().join(context(), server, None, None).await {
            Err(NodeError::UnderWay | NodeError::Invalid(_)) => {
                // Tools retry after etcd's error, which would not help if the quota is the reason.
                self.session.node.router.check_new_server(server)?;
                return Err(not_in_sync_error());
            }
            result => result?,
        }
        Ok(self.members_after_change().await)
    }
}

/// etcd's tools recognize a member that has not started by its empty name.
fn unstarted_member((server, added): (Server, AddedMember)) -> Member {
    Member {
        ID: server.0.into(),
        peerURLs: added.urls,
        isLearner: added.is_learner,
        ..Member::default()
    }
}
