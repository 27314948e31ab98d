//! `kv user`, `kv role` and `kv auth`.

use crate::Failure;
use crate::bytes::{bytes_parser, quoted};
use crate::login::new_password;
use crate::problems::{Problems, with_message};
use crate::requester::Requester;
use crate::show::{confirm, escape_line, note, print, print_json, table};
use clap::{Args, Subcommand, ValueEnum};
use kv_cluster::NodeClient;
use kv_cluster::auth::{AuthRequest, AuthResponse, Overview, describe_keys, keys_with_prefix};
use kv_store::auth::{Access, AuthChange, AuthError, Permission, ROOT, Secret};
use kv_store::{Bytes, Keys};
use labrpc::context;

#[derive(Subcommand)]
pub(crate) enum UserCommand {
    /// Add a user. Asks for the password, or reads it from standard input.
    Add {
        /// The user's name.
        user: String,
        /// Grant this role. Can be repeated.
        #[arg(long = "role", value_name = "ROLE")]
        roles: Vec<String>,
        /// Allow only logins with a certificate whose common name is the user's name
        /// (`kv tls client`).
        #[arg(long)]
        no_password: bool,
    },
    /// Delete a user.
    Delete {
        /// The user's name.
        user: String,
    },
    /// Change a user's password, which ends the logins that used the old one.
    #[command(alias = "password")]
    Passwd {
        /// The user's name.
        user: String,
    },
    /// Give a role to a user. The role `root` may do everything.
    #[command(alias = "grant-role")]
    Grant {
        /// The user's name.
        user: String,
        /// The role.
        role: String,
    },
    /// Take a role from a user.
    #[command(alias = "revoke-role")]
    Revoke {
        /// The user's name.
        user: String,
        /// The role.
        role: String,
    },
    /// List the users and their roles.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

#[derive(Subcommand)]
pub(crate) enum RoleCommand {
    /// Add a role without permissions.
    Add {
        /// The role's name.
        role: String,
    },
    /// Delete a role, and take it from all users.
    Delete {
        /// The role's name.
        role: String,
    },
    /// Allow a role to access a key, a prefix or a range.
    ///
    /// For example: kv role grant web readwrite web/ --prefix
    #[command(alias = "grant-permission")]
    Grant {
        /// The role's name.
        role: String,
        /// What to allow.
        #[arg(ignore_case = true)]
        access: AccessArgument,
        #[command(flatten)]
        keys: KeyRange,
    },
    /// Remove the permission that was granted for exactly these keys.
    #[command(alias = "revoke-permission")]
    Revoke {
        /// The role's name.
        role: String,
        #[command(flatten)]
        keys: KeyRange,
    },
    /// List the roles and their permissions.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

#[derive(Subcommand)]
pub(crate) enum AuthCommand {
    /// Require clients to log in, and enforce their permissions. Needs the user `root` with the
    /// role `root`.
    Enable,
    /// Let every client do everything again. Users and roles are kept.
    Disable,
    /// Show whether authentication is enabled, and who you are.
    Status,
    /// Log in with --user, and print a token for KV_TOKEN or for an HTTP `Authorization: Bearer`
    /// header.
    #[command(alias = "login")]
    Token,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum AccessArgument {
    Read,
    Write,
    Readwrite,
}

#[derive(Args)]
pub(crate) struct KeyRange {
    /// The key, the prefix, or the first key of the range.
    #[arg(value_parser = bytes_parser())]
    key: Bytes,
    /// The first key after the range.
    #[arg(value_parser = bytes_parser(), conflicts_with_all = ["prefix", "from_key"])]
    end: Option<Bytes>,
    /// Select all keys that start with KEY.
    #[arg(long)]
    prefix: bool,
    /// Select KEY and all keys after it.
    #[arg(long, conflicts_with = "prefix")]
    from_key: bool,
}

impl From<KeyRange> for Keys {
    fn from(KeyRange { key, end, prefix, from_key }: KeyRange) -> Keys {
        match end {
            Some(end) => Keys::Range(key, end),
            None if prefix || (from_key && key.is_empty()) => keys_with_prefix(&key),
            None if from_key => Keys::From(key),
            None => Keys::One(key),
        }
    }
}

async fn query(requester: &Requester, request: AuthRequest) -> Result<AuthResponse, Failure> {
    let answer = requester
        .ask_if_supported(async |node| node.auth(context(), request.clone()).await)
        .await?;
    let upgrade_message =
        "cannot manage users: the servers run an earlier version. Upgrade all of them";
    answer.ok_or_else(|| Failure::Cluster(upgrade_message.to_owned()))
}

async fn overview(requester: &Requester) -> Result<Overview, Failure> {
    match query(requester, AuthRequest::Overview).await? {
        AuthResponse::Overview(overview) => Ok(overview),
        _ => Err(Failure::Cluster("unexpected response from the server".to_owned())),
    }
}

/// Makes a change at most once.
async fn send(requester: &Requester, request: AuthRequest) -> Result<(), Failure> {
    // Unlike a change, a query can tell that the servers are too old.
    query(requester, AuthRequest::WhoAmI).await?;
    requester
        .send_once(async |node: &NodeClient| node.auth(context(), request.clone()).await)
        .await
        .map(drop)
}

pub(crate) async fn user(requester: &Requester, command: UserCommand) -> Result<(), Failure> {
    let change = match command {
        UserCommand::Add { user, roles, no_password } => {
            return add_user(requester, user, roles, no_password).await;
        }
        UserCommand::Passwd { user } => return set_password(requester, user).await,
        UserCommand::Delete { user } => AuthChange::DeleteUser { user },
        UserCommand::Grant { user, role } => AuthChange::GrantRole { user, role },
        UserCommand::Revoke { user, role } => AuthChange::RevokeRole { user, role },
        UserCommand::List { json: true } => {
            return print_json(&overview(requester).await?.to_json()["users"]);
        }
        UserCommand::List { json: false } => {
            return print(&table(&user_rows(&overview(requester).await?)));
        }
    };
    send(requester, AuthRequest::Change(change)).await
}

async fn set_password(requester: &Requester, user: String) -> Result<(), Failure> {
    let overview = overview(requester).await?;
    if let Some(reason) = overview.password_refusal(&user) {
        return Err(Failure::Usage(reason));
    }
    let password = requester.wait_for_input(|| new_password(&user))?;
    send(requester, AuthRequest::SetPassword(user, password)).await
}

async fn add_user(
    requester: &Requester,
    user: String,
    roles: Vec<String>,
    no_password: bool,
) -> Result<(), Failure> {
    // Check the roles first. Otherwise the user would be created with only some of them. The
    // overview grows with the number of users, so fetch it only if there is a role to check.
    if !roles.is_empty() {
        let overview = overview(requester).await?;
        // A user without the role `root` sees only their own roles, and is denied below.
        let is_complete =
            !overview.enabled || overview.users.values().any(|user| user.roles.contains(ROOT));
        let mut problems = Problems::default();
        for role in &roles {
            if is_complete && role != ROOT && !overview.roles.contains_key(role) {
                let role = quoted(role.as_bytes());
                problems.add(Failure::Usage(format!("{role}: {}", AuthError::RoleNotFound)));
            }
        }
        problems.finish()?;
    }

    let password =
        if no_password { None } else { Some(requester.wait_for_input(|| new_password(&user))?) };
    send(requester, AuthRequest::AddUser(user.clone(), password)).await?;

    // A deadline for all roles together could leave the user with only some of them.
    requester.set_time_left(None);
    let grant = async |role: &String| {
        let grant = AuthChange::GrantRole { user: user.clone(), role: role.clone() };
        send(requester, AuthRequest::Change(grant)).await
    };
    Problems::for_each(&roles, grant).await.map_err(|error| {
        let advice = "The user was added. Grant these roles with `kv user grant`";
        with_message(&error, format!("{error}\n{advice}"))
    })
}

fn user_rows(overview: &Overview) -> Vec<Vec<String>> {
    let mut rows = vec![["USER", "PASSWORD", "ROLES"].map(str::to_owned).to_vec()];
    for (name, user) in &overview.users {
        let has_password = if user.password { "yes" } else { "no" };
        let roles: Vec<String> = user.roles.iter().map(escape_line).collect();
        rows.push(vec![escape_line(name), has_password.to_owned(), roles.join(", ")]);
    }
    rows
}

pub(crate) async fn role(requester: &Requester, command: RoleCommand) -> Result<(), Failure> {
    let change = match command {
        RoleCommand::Add { role } => AuthChange::AddRole { role },
        RoleCommand::Delete { role } => AuthChange::DeleteRole { role },
        RoleCommand::Grant { role, access, keys } => {
            let access = match access {
                AccessArgument::Read => Access::Read,
                AccessArgument::Write => Access::Write,
                AccessArgument::Readwrite => Access::ReadWrite,
            };
            AuthChange::GrantPermission {
                role,
                permission: Permission { access, keys: keys.into() },
            }
        }
        RoleCommand::Revoke { role, keys } => {
            AuthChange::RevokePermission { role, keys: keys.into() }
        }
        RoleCommand::List { json: true } => {
            return print_json(&overview(requester).await?.to_json()["roles"]);
        }
        RoleCommand::List { json: false } => {
            return print(&table(&role_rows(&overview(requester).await?)));
        }
    };
    send(requester, AuthRequest::Change(change)).await
}

/// Returns one row for each permission, and at least one for each role.
fn role_rows(overview: &Overview) -> Vec<Vec<String>> {
    let mut rows = vec![["ROLE", "ACCESS", "KEYS"].map(str::to_owned).to_vec()];
    for (name, permissions) in &overview.roles {
        if name == ROOT {
            rows.push(vec![escape_line(name), "all".to_owned(), "all".to_owned()]);
        } else if permissions.is_empty() {
            rows.push(vec![escape_line(name), "none".to_owned(), String::new()]);
        }
        for Permission { access, keys } in permissions {
            let access = format!("{access:?}").to_lowercase();
            let parts: Vec<String> = describe_keys(keys)
                .into_iter()
                .map(|(label, key)| format!("{label} {}", quoted(&key)))
                .collect();
            rows.push(vec![escape_line(name), access, parts.join(" ")]);
        }
    }
    rows
}

pub(crate) async fn auth(requester: &Requester, command: AuthCommand) -> Result<(), Failure> {
    let is_enabled = overview(requester).await?.enabled;
    match command {
        AuthCommand::Enable => {
            send(requester, AuthRequest::Enable).await?;
            if requester.options.tls.is_none() {
                note!(
                    "warning: without TLS, anyone on the network can read passwords and pose as a \
                     server. Use certificates unless you trust the network"
                );
            }
            confirm("authentication is enabled\n");
            Ok(())
        }
        AuthCommand::Disable => {
            send(requester, AuthRequest::Change(AuthChange::Disable)).await?;
            confirm("authentication is disabled\n");
            Ok(())
        }
        AuthCommand::Status => match query(requester, AuthRequest::WhoAmI).await? {
            AuthResponse::Caller(Some(user)) => {
                print(&format!("enabled; logged in as {}\n", escape_line(user)))
            }
            _ if is_enabled => print("enabled; using a server's certificate\n"),
            _ => print("disabled\n"),
        },
        AuthCommand::Token => match query(requester, AuthRequest::Login).await? {
            AuthResponse::Token(Secret(token)) => print(&format!("{token}\n")),
            _ => Err(Failure::Cluster("unexpected response from the server".to_owned())),
        },
    }
}
