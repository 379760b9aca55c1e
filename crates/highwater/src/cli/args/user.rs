//! The arguments of `highwater user`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

/// The arguments of `highwater user`.
#[derive(Debug, Args)]
pub(crate) struct UserArguments {
    /// The users file; created when the first user is added.
    #[arg(long, global = true, env = "HIGHWATER_USERS_FILE")]
    pub(crate) users_file: Option<PathBuf>,
    /// Server configuration file whose access.users_file specifies the users file.
    #[arg(long, global = true, env = "HIGHWATER_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    #[command(subcommand)]
    pub(crate) command: UserCommand,
}

#[derive(Debug, Subcommand)]
pub(crate) enum UserCommand {
    /// List users with their roles and grants.
    List,
    /// Add a user.
    #[command(after_help = USER_HELP)]
    Add(UserAdd),
    /// Set a user's password. Streams opened with the old password are closed; Kafka connections stay open.
    Password {
        /// The user name.
        name: String,
        #[command(flatten)]
        source: PasswordSource,
    },
    /// Change a user's role and grants. The change applies to open connections immediately.
    #[command(after_help = USER_HELP)]
    Change(UserChange),
    /// Create a token for HTTP authentication. The token is printed once, and only its hash is stored.
    Token(UserToken),
    /// Remove a user and revoke all of the user's access.
    Remove {
        /// The user name.
        name: String,
    },
}

const USER_HELP: &str = "\
Examples:
  highwater user add ann --users-file users.toml --grant 'read topic shop.*' --grant 'read group ann-*'
  highwater user add ops --users-file users.toml --role operate --password-file ops.password
  highwater user add team --users-file users.toml --grant 'alter pipeline shop'
  highwater user add CN=svc,O=shop --users-file users.toml --no-password --grant 'write topic orders'
  highwater user change ann --users-file users.toml --revoke 'read topic shop.*'
  highwater user token ops --users-file users.toml --label ci --to-file ci.token
A grant has the form 'OPERATION KIND NAME'.
  OPERATION  read, snapshot, write, create, delete, alter, describe, alter-configs, describe-configs or all
  KIND       pipeline, topic, group, transactional-id, connector, stream, table, column, or cluster (no NAME)
  NAME       a resource name; a trailing * matches every name with that prefix";

/// The arguments of `highwater user add`.
#[derive(Debug, Args)]
pub(crate) struct UserAdd {
    /// The user name.
    pub(crate) name: String,
    /// The user's role: view, operate or admin. Use --grant for permission to read and write records.
    #[arg(long, value_enum)]
    pub(crate) role: Option<RoleName>,
    /// A permission to grant, such as 'read topic shop.*'. Repeatable.
    #[arg(long = "grant")]
    pub(crate) grants: Vec<String>,
    /// Set no password, for a user that authenticates with a client certificate.
    #[arg(long, conflicts_with_all = ["password_file", "password_env"])]
    pub(crate) no_password: bool,
    #[command(flatten)]
    pub(crate) source: PasswordSource,
}

/// The arguments of `highwater user token`.
#[derive(Debug, Args)]
pub(crate) struct UserToken {
    /// The user name.
    pub(crate) name: String,
    /// The token's label, which is used to revoke it.
    #[arg(long, default_value = "token")]
    pub(crate) label: String,
    /// Write the token to this file, readable only by its owner, instead of printing it.
    #[arg(long, value_name = "FILE", conflicts_with = "revoke")]
    pub(crate) to_file: Option<PathBuf>,
    /// Revoke the token with this label.
    #[arg(long)]
    pub(crate) revoke: bool,
}

/// Flags of `highwater user change`.
#[derive(Debug, Args)]
pub(crate) struct UserChange {
    /// The user name.
    pub(crate) name: String,
    /// The user's new role.
    #[arg(long, value_enum)]
    pub(crate) role: Option<RoleName>,
    /// Remove the user's role.
    #[arg(long, conflicts_with = "role")]
    pub(crate) no_role: bool,
    /// A permission to grant. Repeatable.
    #[arg(long = "grant")]
    pub(crate) grants: Vec<String>,
    /// A grant to revoke, as `user list` shows it. Repeatable.
    #[arg(long)]
    pub(crate) revoke: Vec<String>,
}

/// Flags that select a file or an environment variable to read a password from. The default is
/// standard input, without echo on a terminal. A password is never a command-line argument.
#[derive(Debug, Args)]
pub(crate) struct PasswordSource {
    /// File that contains only the password. By default, the password is read from standard input.
    #[arg(long)]
    pub(crate) password_file: Option<PathBuf>,
    /// Name of an environment variable that contains the password.
    #[arg(long, value_name = "VARIABLE", conflicts_with = "password_file")]
    pub(crate) password_env: Option<String>,
}

/// The roles that can be assigned to a user.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum RoleName {
    /// Can view resources, their state and their settings. Cannot read records.
    View,
    /// Can also create, change and delete topics and groups, and control connectors.
    Operate,
    /// Full access.
    Admin,
}
