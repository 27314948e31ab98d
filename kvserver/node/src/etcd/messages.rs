//! The messages of etcd's v3 protocol, with their original names and field numbers, encoded as
//! protobuf or JSON.
//!
//! The fields of a `oneof` are separate optional fields here; the encoding is the same.

use crate::etcd::json::{self, EnumByName, EnumListByName};
use bytes::Bytes;
use prost::Message;
use serde::{Deserialize, Serialize};

/// Defines messages with their fields: number, name and type.
macro_rules! messages {
    ($($name:ident { $($fields:tt)* })*) => { $(message! { $name [] $($fields)* })* };
}

macro_rules! message {
    ($name:ident [$($done:tt)*]) => {
        #[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
        #[serde(default)]
        #[allow(missing_docs, non_snake_case)]
        pub struct $name { $($done)* }
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident: int64, $($rest:tt)*) => {
        message! { $name [$($done)*
            #[prost(int64, tag = $tag)]
            #[serde(with = "json::number", skip_serializing_if = "json::is_default")]
            pub $field: i64,
        ] $($rest)* }
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident: uint64, $($rest:tt)*) => {
        message! { $name [$($done)*
            #[prost(uint64, tag = $tag)]
            #[serde(with = "json::number", skip_serializing_if = "json::is_default")]
            pub $field: u64,
        ] $($rest)* }
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident: uint32, $($rest:tt)*) => {
        message! { $name [$($done)*
            #[prost(uint32, tag = $tag)]
            #[serde(skip_serializing_if = "json::is_default")]
            pub $field: u32,
        ] $($rest)* }
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident: bool, $($rest:tt)*) => {
        message! { $name [$($done)*
            #[prost(bool, tag = $tag)]
            #[serde(skip_serializing_if = "json::is_default")]
            pub $field: bool,
        ] $($rest)* }
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident: string, $($rest:tt)*) => {
        message! { $name [$($done)*
            #[prost(string, tag = $tag)]
            #[serde(skip_serializing_if = "json::is_default")]
            pub $field: String,
        ] $($rest)* }
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident: bytes, $($rest:tt)*) => {
        message! { $name [$($done)*
            #[prost(bytes = "bytes", tag = $tag)]
            #[serde(with = "json::base64", skip_serializing_if = "Bytes::is_empty")]
            pub $field: Bytes,
        ] $($rest)* }
    };
    // The JSON names of an enumeration's values.
    ($name:ident [$($done:tt)*] $tag:tt $field:ident: $value_names:literal, $($rest:tt)*) => {
        message! { $name [$($done)*
            #[prost(int32, tag = $tag)]
            #[serde(with = $value_names, skip_serializing_if = "json::is_default")]
            pub $field: i32,
        ] $($rest)* }
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident: [$value_names:literal], $($rest:tt)*) => {
        message! { $name [$($done)*
            #[prost(int32, repeated, tag = $tag)]
            #[serde(with = $value_names, skip_serializing_if = "Vec::is_empty")]
            pub $field: Vec<i32>,
        ] $($rest)* }
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident: [string], $($rest:tt)*) => {
        message! { $name [$($done)*
            #[prost(string, repeated, tag = $tag)]
            #[serde(skip_serializing_if = "Vec::is_empty")]
            pub $field: Vec<String>,
        ] $($rest)* }
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident: [bytes], $($rest:tt)*) => {
        message! { $name [$($done)*
            #[prost(bytes = "bytes", repeated, tag = $tag)]
            #[serde(with = "json::base64_list", skip_serializing_if = "Vec::is_empty")]
            pub $field: Vec<Bytes>,
        ] $($rest)* }
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident: [$inner:ident], $($rest:tt)*) => {
        message! { $name [$($done)*
            #[prost(message, repeated, tag = $tag)]
            #[serde(skip_serializing_if = "Vec::is_empty")]
            pub $field: Vec<$inner>,
        ] $($rest)* }
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident: $inner:ident, $($rest:tt)*) => {
        message! { $name [$($done)*
            #[prost(message, optional, tag = $tag)]
            #[serde(skip_serializing_if = "Option::is_none")]
            pub $field: Option<$inner>,
        ] $($rest)* }
    };
}

messages! {
    ResponseHeader { 1 cluster_id: uint64, 2 member_id: uint64, 3 revision: int64, 4 raft_term: uint64, }
    KeyValue { 1 key: bytes, 2 create_revision: int64, 3 mod_revision: int64, 4 version: int64, 5 value: bytes, 6 lease: int64, }
    Event { 1 r#type: "EnumByName::<EventType>", 2 kv: KeyValue, 3 prev_kv: KeyValue, }

    RangeRequest {
        1 key: bytes, 2 range_end: bytes, 3 limit: int64, 4 revision: int64, 5 sort_order: "EnumByName::<SortOrder>",
        6 sort_target: "EnumByName::<SortTarget>", 7 serializable: bool, 8 keys_only: bool, 9 count_only: bool,
        10 min_mod_revision: int64, 11 max_mod_revision: int64, 12 min_create_revision: int64, 13 max_create_revision: int64,
    }
    RangeResponse { 1 header: ResponseHeader, 2 kvs: [KeyValue], 3 more: bool, 4 count: int64, }
    PutRequest { 1 key: bytes, 2 value: bytes, 3 lease: int64, 4 prev_kv: bool, 5 ignore_value: bool, 6 ignore_lease: bool, }
    PutResponse { 1 header: ResponseHeader, 2 prev_kv: KeyValue, }
    DeleteRangeRequest { 1 key: bytes, 2 range_end: bytes, 3 prev_kv: bool, }
    DeleteRangeResponse { 1 header: ResponseHeader, 2 deleted: int64, 3 prev_kvs: [KeyValue], }
    RequestOp { 1 request_range: RangeRequest, 2 request_put: PutRequest, 3 request_delete_range: DeleteRangeRequest, 4 request_txn: TxnRequest, }
    ResponseOp { 1 response_range: RangeResponse, 2 response_put: PutResponse, 3 response_delete_range: DeleteRangeResponse, 4 response_txn: TxnResponse, }
    Compare {
        1 result: "EnumByName::<CompareResult>", 2 target: "EnumByName::<CompareTarget>", 3 key: bytes, 4 version: int64,
        5 create_revision: int64, 6 mod_revision: int64, 7 value: bytes, 8 lease: int64, 64 range_end: bytes,
    }
    TxnRequest { 1 compare: [Compare], 2 success: [RequestOp], 3 failure: [RequestOp], }
    TxnResponse { 1 header: ResponseHeader, 2 succeeded: bool, 3 responses: [ResponseOp], }
    CompactionRequest { 1 revision: int64, 2 physical: bool, }
    CompactionResponse { 1 header: ResponseHeader, }

    WatchRequest { 1 create_request: WatchCreateRequest, 2 cancel_request: WatchCancelRequest, 3 progress_request: WatchProgressRequest, }
    WatchCreateRequest {
        1 key: bytes, 2 range_end: bytes, 3 start_revision: int64, 4 progress_notify: bool, 5 filters: ["EnumListByName::<FilterType>"],
        6 prev_kv: bool, 7 watch_id: int64, 8 fragment: bool,
    }
    WatchCancelRequest { 1 watch_id: int64, }
    WatchProgressRequest {}
    WatchResponse {
        1 header: ResponseHeader, 2 watch_id: int64, 3 created: bool, 4 canceled: bool, 5 compact_revision: int64,
        6 cancel_reason: string, 7 fragment: bool, 11 events: [Event],
    }

    LeaseGrantRequest { 1 TTL: int64, 2 ID: int64, }
    LeaseGrantResponse { 1 header: ResponseHeader, 2 ID: int64, 3 TTL: int64, 4 error: string, }
    LeaseRevokeRequest { 1 ID: int64, }
    LeaseRevokeResponse { 1 header: ResponseHeader, }
    LeaseKeepAliveRequest { 1 ID: int64, }
    LeaseKeepAliveResponse { 1 header: ResponseHeader, 2 ID: int64, 3 TTL: int64, }
    LeaseTimeToLiveRequest { 1 ID: int64, 2 keys: bool, }
    LeaseTimeToLiveResponse { 1 header: ResponseHeader, 2 ID: int64, 3 TTL: int64, 4 grantedTTL: int64, 5 keys: [bytes], }
    LeaseLeasesRequest {}
    Lease { 1 ID: int64, 2 TTL: int64, }
    LeaseStatus { 1 ID: int64, }
    LeaseLeasesResponse { 1 header: ResponseHeader, 2 leases: [LeaseStatus], }

    Member { 1 ID: uint64, 2 name: string, 3 peerURLs: [string], 4 clientURLs: [string], 5 isLearner: bool, }
    MemberIdRequest { 1 ID: uint64, }
    MemberListRequest { 1 linearizable: bool, }
    MemberAddRequest { 1 peerURLs: [string], 2 isLearner: bool, }
    MemberAddResponse { 1 header: ResponseHeader, 2 member: Member, 3 members: [Member], }
    MemberUpdateRequest { 1 ID: uint64, 2 peerURLs: [string], }
    MembersResponse { 1 header: ResponseHeader, 2 members: [Member], }

    AlarmRequest { 1 action: "EnumByName::<AlarmAction>", 2 memberID: uint64, 3 alarm: "EnumByName::<AlarmType>", }
    AlarmMember { 1 memberID: uint64, 2 alarm: "EnumByName::<AlarmType>", }
    AlarmResponse { 1 header: ResponseHeader, 2 alarms: [AlarmMember], }
    StatusRequest {}
    StatusResponse {
        1 header: ResponseHeader, 2 version: string, 3 dbSize: int64, 4 leader: uint64, 5 raftIndex: uint64, 6 raftTerm: uint64,
        7 raftAppliedIndex: uint64, 8 errors: [string], 9 dbSizeInUse: int64, 10 isLearner: bool,
    }
    DefragmentRequest {}
    DefragmentResponse { 1 header: ResponseHeader, }
    HashRequest {}
    HashResponse { 1 header: ResponseHeader, 2 hash: uint32, }
    HashKVRequest { 1 revision: int64, }
    HashKVResponse { 1 header: ResponseHeader, 2 hash: uint32, 3 compact_revision: int64, }
    SnapshotRequest {}
    SnapshotResponse { 1 header: ResponseHeader, 2 remaining_bytes: uint64, 3 blob: bytes, }
    MoveLeaderRequest { 1 targetID: uint64, }
    MoveLeaderResponse { 1 header: ResponseHeader, }

    AuthRequest {}
    AuthResponse { 1 header: ResponseHeader, }
    AuthStatusResponse { 1 header: ResponseHeader, 2 enabled: bool, 3 authRevision: uint64, }
    AuthenticateRequest { 1 name: string, 2 password: string, }
    AuthenticateResponse { 1 header: ResponseHeader, 2 token: string, }
    UserAddOptions { 1 no_password: bool, }
    Permission { 1 permType: "EnumByName::<PermissionType>", 2 key: bytes, 3 range_end: bytes, }
    User { 1 name: string, 2 password: bytes, 3 roles: [string], 4 options: UserAddOptions, }
    Role { 1 name: string, 2 keyPermission: [Permission], }
    AuthNameRequest { 1 name: string, }
    AuthRoleRequest { 1 role: string, }
    AuthUserAddRequest { 1 name: string, 2 password: string, 3 options: UserAddOptions, }
    AuthUserChangePasswordRequest { 1 name: string, 2 password: string, 3 hashedPassword: string, }
    AuthUserGrantRoleRequest { 1 user: string, 2 role: string, }
    AuthUserRevokeRoleRequest { 1 name: string, 2 role: string, }
    AuthRoleGrantPermissionRequest { 1 name: string, 2 perm: Permission, }
    AuthRoleRevokePermissionRequest { 1 role: string, 2 key: bytes, 3 range_end: bytes, }
    AuthUsersResponse { 1 header: ResponseHeader, 2 users: [string], }
    AuthRolesResponse { 1 header: ResponseHeader, 2 roles: [string], }
    AuthRoleGetResponse { 1 header: ResponseHeader, 2 perm: [Permission], }

    LockRequest { 1 name: bytes, 2 lease: int64, }
    LockResponse { 1 header: ResponseHeader, 2 key: bytes, }
    UnlockRequest { 1 key: bytes, }
    UnlockResponse { 1 header: ResponseHeader, }
    LeaderKey { 1 name: bytes, 2 key: bytes, 3 rev: int64, 4 lease: int64, }
    CampaignRequest { 1 name: bytes, 2 lease: int64, 3 value: bytes, }
    CampaignResponse { 1 header: ResponseHeader, 2 leader: LeaderKey, }
    ProclaimRequest { 1 leader: LeaderKey, 2 value: bytes, }
    ProclaimResponse { 1 header: ResponseHeader, }
    LeaderRequest { 1 name: bytes, }
    LeaderResponse { 1 header: ResponseHeader, 2 kv: KeyValue, }
    ResignRequest { 1 leader: LeaderKey, }
    ResignResponse { 1 header: ResponseHeader, }

    HealthCheckRequest { 1 service: string, }
    HealthCheckResponse { 1 status: "EnumByName::<ServingStatus>", }
}

/// Defines the names of an enumeration's values, in numeric order.
macro_rules! value_names {
    ($($name:ident [$($word:ident)*])*) => {
        $(
            #[allow(missing_docs)]
            pub struct $name;
            impl json::ValueNames for $name {
                const NAMES: &'static [&'static str] = &[$(stringify!($word)),*];
            }
        )*
    };
}

value_names! {
    EventType [PUT DELETE]
    FilterType [NOPUT NODELETE]
    SortOrder [NONE ASCEND DESCEND]
    SortTarget [KEY VERSION CREATE MOD VALUE]
    CompareResult [EQUAL GREATER LESS NOT_EQUAL]
    CompareTarget [VERSION CREATE MOD VALUE LEASE]
    PermissionType [READ WRITE READWRITE]
    AlarmAction [GET ACTIVATE DEACTIVATE]
    AlarmType [NONE NOSPACE CORRUPT]
    ServingStatus [UNKNOWN SERVING NOT_SERVING SERVICE_UNKNOWN]
}
