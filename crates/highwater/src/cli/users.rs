//! The `highwater user` commands, which edit the users file directly. A running server reloads the
//! file.

use std::io::{IsTerminal as _, Read as _};
use std::path::{Path, PathBuf};

use highwater_access::{
    AccessError, Grant, Hash, Password, Role, Token, User, Users, UsersFile, Verifier, check_name,
};
use highwater_pipeline_traits::error::{CommandError, Exit};
use serde_json::{Value, json};

use super::args::{
    Cli, PasswordSource, RoleName, UserAdd, UserArguments, UserChange, UserCommand, UserToken,
};
use crate::output::{self, Output};
use crate::settings;

/// Maximum size of a password input, in bytes.
const MAX_INPUT_BYTES: u64 = 64 << 10;

pub(crate) fn run(cli: &Cli, arguments: &UserArguments) -> Result<(), CommandError> {
    let file = UsersFile::new(path(arguments)?);
    let done = match &arguments.command {
        UserCommand::List => return list(&file, cli.output),
        UserCommand::Add(asked) => add(&file, asked)?,
        UserCommand::Password { name, source } => set_password(&file, name, source)?,
        UserCommand::Change(asked) => change(&file, asked)?,
        UserCommand::Remove { name } => remove(&file, name)?,
        UserCommand::Token(asked) if asked.revoke => revoke(&file, asked)?,
        UserCommand::Token(asked) => return token(&file, asked, cli.output),
    };
    let document = json!({ "done": done, "users_file": file.path() });
    Ok(output::result(cli.output, &document, &done)?)
}

/// Returns the path given with `--users-file`, or else the one in the server's configuration file.
fn path(arguments: &UserArguments) -> Result<PathBuf, CommandError> {
    if let Some(path) = &arguments.users_file {
        return Ok(path.clone());
    }
    let missing = || {
        CommandError::usage("no users file was specified")
            .remedy("add --users-file FILE, or --config FILE with access.users_file set")
    };
    let config = arguments.config.as_deref().ok_or_else(missing)?;
    settings::users_file(config)?.ok_or_else(missing)
}

fn list(file: &UsersFile, output: Output) -> Result<(), CommandError> {
    let contents = file.read().map_err(command_error)?;
    let users: Vec<&User> = contents.users.iter().collect();
    let document = users.iter().map(|user| user_json(user)).collect();
    let rows: Vec<Vec<String>> = users.iter().map(|user| row(user)).collect();
    let text = output::columns(&["USER", "ROLE", "PASSWORD", "TOKENS", "GRANTS"], &rows);
    Ok(output::result(output, &document, &text)?)
}

fn user_json(user: &User) -> Value {
    json!({
        "user": user.name,
        "role": user.role.map(Role::name),
        "password": !user.verifiers.is_empty(),
        "tokens": user.tokens.iter().map(Token::label).collect::<Vec<_>>(),
        "grants": user.grants.iter().map(ToString::to_string).collect::<Vec<_>>(),
    })
}

fn row(user: &User) -> Vec<String> {
    let grants: Vec<String> = user.grants.iter().map(ToString::to_string).collect();
    let password = if user.verifiers.is_empty() { "none" } else { "set" };
    let role = user.role.map_or("-", Role::name);
    let tokens: Vec<&str> = user.tokens.iter().map(Token::label).collect();
    let tokens = if tokens.is_empty() { "none".to_owned() } else { tokens.join(", ") };
    vec![user.name.clone(), role.to_owned(), password.to_owned(), tokens, grants.join("; ")]
}

fn add(file: &UsersFile, arguments: &UserAdd) -> Result<String, CommandError> {
    let name = &arguments.name;
    check_name(name).map_err(command_error)?;
    let grants = grants(&arguments.grants)?;
    let verifiers = if arguments.no_password { Vec::new() } else { verifiers(&arguments.source)? };
    let role = arguments.role.map(role);
    let tokens = Vec::new();
    let user = User { name: name.clone(), role, grants, verifiers, tokens };
    let put = |users: &mut Users| match users.get(name) {
        Some(_) => Err(AccessError::Exists { name: name.clone() }),
        None => {
            users.put(user);
            Ok(())
        }
    };
    file.change(put).map_err(command_error)?;
    Ok(format!("user {name} was added"))
}

fn set_password(
    file: &UsersFile,
    name: &str,
    source: &PasswordSource,
) -> Result<String, CommandError> {
    let verifiers = verifiers(source)?;
    edit(file, name, |user| user.verifiers = verifiers)?;
    Ok(format!(
        "user {name} has a new password; its streams end, and Kafka connections that are open stay"
    ))
}

fn change(file: &UsersFile, arguments: &UserChange) -> Result<String, CommandError> {
    let granted = grants(&arguments.grants)?;
    let revoked = grants(&arguments.revoke)?;
    edit(file, &arguments.name, |user| {
        user.grants.retain(|grant| !revoked.contains(grant));
        // Keep existing grants in order. A stream position relies on that order to detect that
        // grants were only added.
        for grant in granted {
            if !user.grants.contains(&grant) {
                user.grants.push(grant);
            }
        }
        if arguments.no_role {
            user.role = None;
        }
        user.role = arguments.role.map(role).or(user.role);
    })?;
    Ok(format!("user {} is changed", arguments.name))
}

fn edit(file: &UsersFile, name: &str, change: impl FnOnce(&mut User)) -> Result<(), CommandError> {
    let edited = |users: &mut Users| {
        let unknown = || AccessError::Unknown { name: name.to_owned() };
        let mut user = users.get(name).cloned().ok_or_else(unknown)?;
        change(&mut user);
        users.put(user);
        Ok(())
    };
    file.change(edited).map_err(command_error)
}

/// Creates an authentication token for a user. With `--to-file`, writes the file before activating
/// the token, so that a failed write does not leave an unusable token active.
fn token(file: &UsersFile, arguments: &UserToken, output: Output) -> Result<(), CommandError> {
    let UserToken { name, label, to_file, .. } = arguments;
    let (token, secret) = Token::mint(label).map_err(command_error)?;
    let contents = file.read().map_err(command_error)?;
    let user = contents
        .users
        .get(name)
        .ok_or_else(|| AccessError::Unknown { name: name.clone() })
        .map_err(command_error)?;
    if user.tokens.iter().any(|token| token.label() == label) {
        let name = name.clone();
        let label = label.clone();
        return Err(command_error(AccessError::Token {
            name,
            label,
            why: "already has a token labelled",
        }));
    }

    let done = format!("user {name} has a token {label}");
    let mut document = json!({ "done": done, "users_file": file.path() });
    let text = match to_file {
        Some(path) => {
            write_secret_file(path, secret.reveal())?;
            format!("{done}, in {}", path.display())
        }
        None => {
            document["token"] = json!(secret.reveal());
            secret.reveal().to_owned()
        }
    };
    edit(file, name, |user| user.tokens.push(token))?;
    Ok(output::result(output, &document, &text)?)
}

/// Writes a secret to a new file that only its owner can read.
fn write_secret_file(path: &Path, secret: &str) -> Result<(), CommandError> {
    use std::io::Write as _;
    use std::os::unix::fs::OpenOptionsExt as _;
    let mut options = std::fs::OpenOptions::new();
    let file = options.write(true).create_new(true).mode(0o600).open(path);
    let written =
        file.and_then(|mut file| writeln!(file, "{secret}").and_then(|()| file.sync_all()));
    written.map_err(|error| {
        CommandError::usage(format!("{} cannot be written: {error}", path.display()))
            .kept("nothing was changed")
            .remedy("specify a file that does not exist yet, in a writable folder")
    })
}

fn revoke(file: &UsersFile, arguments: &UserToken) -> Result<String, CommandError> {
    let UserToken { name, label, .. } = arguments;
    let mut was_removed = false;
    edit(file, name, |user| {
        let before = user.tokens.len();
        user.tokens.retain(|token| token.label() != label);
        was_removed = user.tokens.len() < before;
    })?;
    if was_removed {
        return Ok(format!("user {name} has no token {label} any more"));
    }
    let name = name.clone();
    let label = label.clone();
    Err(command_error(AccessError::Token { name, label, why: "has no token labelled" }))
}

fn remove(file: &UsersFile, name: &str) -> Result<String, CommandError> {
    let removed = |users: &mut Users| match users.remove(name) {
        true => Ok(()),
        false => Err(AccessError::Unknown { name: name.to_owned() }),
    };
    file.change(removed).map_err(command_error)?;
    Ok(format!("user {name} was removed; its open connections end at their next request"))
}

fn grants(texts: &[String]) -> Result<Vec<Grant>, CommandError> {
    let grants = texts.iter().map(|text| text.parse());
    grants.collect::<Result<_, AccessError>>().map_err(command_error)
}

const fn role(name: RoleName) -> Role {
    match name {
        RoleName::View => Role::View,
        RoleName::Operate => Role::Operate,
        RoleName::Admin => Role::Admin,
    }
}

/// Reads the password and returns its SCRAM verifier for every supported hash.
fn verifiers(source: &PasswordSource) -> Result<Vec<Verifier>, CommandError> {
    let password = password(source)?;
    if let Some(why) = password.weakness() {
        return Err(command_error(AccessError::Password { why }));
    }
    Ok(Hash::ALL.map(|hash| Verifier::new(hash, &password)).to_vec())
}

/// Reads the password from a file, an environment variable or standard input. It is never an
/// argument, because every user of the machine can see arguments.
fn password(source: &PasswordSource) -> Result<Password, CommandError> {
    let bytes = match (&source.password_file, &source.password_env) {
        (Some(path), _) => read_password_file(path)?,
        (None, Some(variable)) => std::env::var(variable)
            .map_err(|_| {
                CommandError::usage(format!("environment variable {variable} is not set"))
            })?
            .into_bytes(),
        (None, None) if std::io::stdin().is_terminal() => prompt_for_password()?,
        (None, None) => read_limited(std::io::stdin())?,
    };
    let end = bytes.iter().rposition(|byte| !matches!(byte, b'\n' | b'\r')).map_or(0, |at| at + 1);
    Ok(Password::new(&bytes[..end]))
}

fn read_password_file(path: &Path) -> Result<Vec<u8>, CommandError> {
    let failed = |error| {
        CommandError::usage(format!("{} cannot be read: {error}", path.display()))
            .remedy("specify a file that contains only the password")
    };
    std::fs::File::open(path).and_then(read_limited).map_err(failed)
}

fn read_limited(input: impl std::io::Read) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(MAX_INPUT_BYTES).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Prompts for the password twice, with echo disabled.
fn prompt_for_password() -> Result<Vec<u8>, CommandError> {
    let first = read_without_echo("Password: ")?;
    if read_without_echo("Repeat password: ")? != first {
        return Err(CommandError::usage("the passwords do not match"));
    }
    Ok(first.into_bytes())
}

pub(super) fn read_without_echo(prompt: &str) -> std::io::Result<String> {
    use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
    let stdin = std::io::stdin();
    let original_modes = tcgetattr(&stdin)?;
    let mut hidden = original_modes.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    output::note(prompt);
    tcsetattr(&stdin, OptionalActions::Flush, &hidden)?;
    let mut line = String::new();
    let read = stdin.read_line(&mut line);
    tcsetattr(&stdin, OptionalActions::Flush, &original_modes)?;
    read?;
    Ok(line.trim_end_matches(['\n', '\r']).to_owned())
}

fn command_error(error: AccessError) -> CommandError {
    let (exit, remedy) = match error {
        AccessError::File { .. } => (Exit::Failed, "specify a file in a writable folder"),
        AccessError::Exposed { .. } => (Exit::Refused, "chmod 600 FILE"),
        AccessError::Invalid { .. } => (Exit::Failed, "correct the line, or restore the file"),
        AccessError::Exists { .. } => (
            Exit::Refused,
            "modify the existing user with highwater user change or highwater user password",
        ),
        AccessError::Unknown { .. } => {
            (Exit::NotFound, "highwater user list shows the existing users")
        }
        AccessError::Name { .. }
        | AccessError::Password { .. }
        | AccessError::TokenLabel { .. } => (Exit::Usage, "choose another value"),
        AccessError::Token { .. } => (
            Exit::Refused,
            "highwater user list shows the tokens; choose another label with --label",
        ),
        AccessError::Grant { .. } | AccessError::SubjectRule { .. } => {
            (Exit::Usage, "see highwater user add --help for examples")
        }
    };
    CommandError::unchanged(exit, error.code(), error.to_string()).remedy(remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> (tempfile::TempDir, PasswordSource) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("password");
        std::fs::write(&path, text).unwrap();
        (dir, PasswordSource { password_file: Some(path), password_env: None })
    }

    fn asked(name: &str, source: PasswordSource) -> UserAdd {
        UserAdd {
            name: name.to_owned(),
            role: Some(RoleName::View),
            grants: vec!["read topic shop.*".to_owned()],
            no_password: false,
            source,
        }
    }

    #[test]
    fn user_is_added_changed_and_removed() {
        let (dir, source) = of("correct horse\n");
        let file = UsersFile::new(dir.path().join("users.toml"));
        add(&file, &asked("ann", source)).unwrap();
        let (_dir, source) = of("correct horse\n");
        let again = add(&file, &asked("ann", source)).unwrap_err();
        assert_eq!((again.code.as_str(), again.exit), ("USER_EXISTS", Exit::Refused));
        let changed = UserChange {
            name: "ann".to_owned(),
            role: None,
            no_role: true,
            grants: vec!["write topic a".to_owned()],
            revoke: vec!["read topic shop.*".to_owned()],
        };
        change(&file, &changed).unwrap();
        let ann = file.read().unwrap().users.get("ann").cloned().unwrap();
        assert_eq!(row(&ann), ["ann", "-", "set", "none", "write topic a"]);
        assert!(!user_json(&ann).to_string().contains("SCRAM"));
        let (_dir, source) = of("another horse");
        set_password(&file, "ann", &source).unwrap();
        let new = file.read().unwrap().users.get("ann").cloned().unwrap();
        assert_ne!(new.verifiers, ann.verifiers);
        remove(&file, "ann").unwrap();
        assert_eq!(remove(&file, "ann").unwrap_err().exit, Exit::NotFound);
    }

    #[test]
    fn short_password_is_rejected_and_not_echoed() {
        let (dir, source) = of("s3cret\n");
        let file = UsersFile::new(dir.path().join("users.toml"));
        let refused = add(&file, &asked("ann", source)).unwrap_err();
        assert_eq!(refused.code, "PASSWORD_UNFIT");
        assert!(!refused.what.contains("s3cret") && !file.path().exists());
    }
}
