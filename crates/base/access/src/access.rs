//! A listener's user store, with its authentication and authorization checks.

use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::{Mutex, RwLock};
use zeroize::Zeroizing;

use crate::authn::mechanism::Hash;
use crate::authn::password::Password;
use crate::authn::rate_limit::LoginRateLimit;
use crate::authn::token::PresentedToken;
use crate::authn::verifier::{SALT, Verifier};
use crate::authz::operation::Operation;
use crate::authz::pipeline::PipelineIndex;
use crate::authz::principal::Principal;
use crate::authz::resource::{Kind, Resource};
use crate::error::AccessError;
use crate::random;
use crate::users::file::{Contents, Stamp, UsersFile};
use crate::users::user::{User, Users};

/// User name of the server's internal clients.
const OWN_NAME: &str = "highwater";
/// PBKDF2 iteration count for the password of the server's internal clients. The minimum that RFC
/// 7677 allows is enough, because the password is 256 random bits.
const OWN_ITERATIONS: NonZeroU32 = NonZeroU32::new(4_096).unwrap();

/// Authenticates a listener's clients and authorizes their operations.
#[derive(Debug)]
pub struct Access {
    kind: LoginMode,
    contents: RwLock<Arc<Contents>>,
    attempts: LoginRateLimit,
    pub(crate) pipelines: PipelineIndex,
}

#[derive(Debug)]
enum LoginMode {
    /// Clients do not log in. Every client is treated as this principal.
    Unlocked(Principal),
    /// Only the server's internal clients can log in.
    Own,
    /// Users from a users file can log in.
    Users(UsersFile, Mutex<UsersFileState>),
}

/// The state of the users file at the last refresh.
#[derive(Debug)]
struct UsersFileState {
    stamp: Option<Stamp>,
    /// The error code if the last attempt to read the users file failed.
    read_error: Option<&'static str>,
}

/// Credentials of the server's internal clients, generated at each start (rule L9).
#[derive(Clone)]
pub struct OwnLogin {
    secret: Zeroizing<String>,
}

impl OwnLogin {
    /// Returns the internal user name.
    pub const fn name(&self) -> &'static str {
        OWN_NAME
    }

    /// Returns the generated password.
    pub fn secret(&self) -> &str {
        &self.secret
    }
}

impl fmt::Debug for OwnLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OwnLogin")
    }
}

impl Access {
    fn with(kind: LoginMode, contents: Contents) -> Self {
        let contents = RwLock::new(Arc::new(contents));
        Self {
            kind,
            contents,
            attempts: LoginRateLimit::default(),
            pipelines: PipelineIndex::default(),
        }
    }

    /// Creates an `Access` that requires no login and gives every client the server's own
    /// permissions. Intended for a log that is embedded in another program.
    pub fn trusted() -> Self {
        Self::with(LoginMode::Unlocked(Principal::Server), Contents::default())
    }

    /// Requires no login. Every client may do everything that is not reserved for the server.
    pub fn open() -> Self {
        Self::with(LoginMode::Unlocked(Principal::Anonymous), Contents::default())
    }

    /// Creates an `Access` that admits only the server's internal clients. Also returns the newly
    /// generated credentials with which those clients log in.
    pub fn private() -> (Self, OwnLogin) {
        let secret = Zeroizing::new(URL_SAFE_NO_PAD.encode(random::bytes::<32>()));
        let password = Password::new(secret.as_bytes());
        let salt = random::bytes::<SALT>().to_vec();
        let verifier = Verifier::with_salt(Hash::Sha256, &password, salt, OWN_ITERATIONS);
        let own = User {
            name: OWN_NAME.to_owned(),
            role: None,
            grants: Vec::new(),
            verifiers: vec![verifier],
            tokens: Vec::new(),
        };
        let contents = Contents { users: Users::new([own]), ..Contents::default() };
        (Self::with(LoginMode::Own, contents), OwnLogin { secret })
    }

    /// Authenticates the users in `file`.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn of_users(file: UsersFile) -> Result<Self, AccessError> {
        let stamp = file.stamp();
        let contents = file.read()?;
        let seen = Mutex::new(UsersFileState { stamp, read_error: None });
        Ok(Self::with(LoginMode::Users(file, seen), contents))
    }

    /// Returns the principal that all clients get if no login is required, or `None` if clients
    /// must log in.
    pub fn everybody(&self) -> Option<Principal> {
        match &self.kind {
            LoginMode::Unlocked(principal) => Some(principal.clone()),
            LoginMode::Own | LoginMode::Users(..) => None,
        }
    }

    /// Reloads the users file if it has changed. Returns true if the users were reloaded.
    ///
    /// If the file cannot be read, the previous users stay in effect. After an I/O error, each call
    /// tries again.
    ///
    /// # Errors
    /// Fails if the changed file cannot be read. The error is returned only once for each change of
    /// the file.
    pub fn refresh(&self) -> Result<bool, AccessError> {
        let LoginMode::Users(file, seen) = &self.kind else { return Ok(false) };
        let mut seen = seen.lock();
        let stamp = file.stamp();
        let unchanged = seen.stamp == stamp;
        let previous_error = seen.read_error;
        // `AccessError::FILE` is an I/O error, which can go away without a change to the file.
        if unchanged && previous_error.is_none_or(|code| code != AccessError::FILE) {
            return Ok(false);
        }

        seen.stamp = stamp;
        match file.read() {
            Ok(contents) => {
                seen.read_error = None;
                *self.contents.write() = Arc::new(contents);
                Ok(true)
            }
            Err(error) => {
                seen.read_error = Some(error.code());
                if unchanged && previous_error == seen.read_error { Ok(false) } else { Err(error) }
            }
        }
    }

    /// Returns true if `principal` is a user that has since been removed.
    pub fn is_gone(&self, principal: &Principal) -> bool {
        let Principal::User(name) = principal else { return false };
        self.contents.read().users.get(name).is_none()
    }

    /// Returns true if `principal` may perform `operation` on `resource`. Reloaded users take
    /// effect immediately.
    pub fn allow(
        &self,
        principal: &Principal,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        self.contents.read().users.allow(principal, operation, resource)
    }

    /// Returns true if `principal` may perform `operation` on at least one resource of `kind`.
    pub fn allow_somewhere(&self, principal: &Principal, operation: Operation, kind: Kind) -> bool {
        self.contents.read().users.allow_somewhere(principal, operation, kind)
    }

    /// Returns the rate limiter for failed logins.
    pub const fn attempts(&self) -> &LoginRateLimit {
        &self.attempts
    }

    /// Returns the principal that owns a bearer token, if the token is valid.
    pub fn bearer(&self, token: &str) -> Option<Principal> {
        let contents = Arc::clone(&self.contents.read());
        let user = contents.users.with_token(&PresentedToken::new(token)?)?;
        Some(self.principal(&user.name))
    }

    /// Verifies a user name and password, and returns the user's principal if they are valid.
    ///
    /// An unknown name takes as long as a known one, so timing does not reveal which users exist.
    /// The check uses milliseconds of CPU time, so call it where blocking is allowed.
    pub fn check(&self, name: &str, password: &Password) -> Option<Principal> {
        let contents = Arc::clone(&self.contents.read());
        let user = contents.users.get(name).filter(|user| !user.verifiers.is_empty());
        let hash =
            user.and_then(|user| user.verifiers.first()).map_or(Hash::Sha256, Verifier::hash);
        let (verifier, principal) = self.verifier(name, hash);
        principal.filter(|_| verifier.accepts(password))
    }

    /// Returns a user's password verifier and principal. For an unknown name, returns a mock
    /// verifier that no password matches.
    pub(crate) fn verifier(&self, name: &str, hash: Hash) -> (Verifier, Option<Principal>) {
        let contents = Arc::clone(&self.contents.read());
        let own = contents.users.get(name).and_then(|user| user.verifier(hash));
        match own {
            Some(verifier) => (verifier.clone(), Some(self.principal(name))),
            None => (contents.decoy.verifier(hash, name), None),
        }
    }

    pub(crate) fn of_user<T>(&self, name: &str, ask: impl FnOnce(&User) -> T) -> Option<T> {
        self.contents.read().users.get(name).map(ask)
    }

    fn principal(&self, name: &str) -> Principal {
        match self.kind {
            LoginMode::Own => Principal::Server,
            LoginMode::Unlocked(_) | LoginMode::Users(..) => Principal::user(name),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{Login, LoginError, Mechanism, Role, Step};

    fn with_ann() -> (tempfile::TempDir, UsersFile) {
        let dir = tempfile::tempdir().unwrap();
        let file = UsersFile::new(dir.path().join("users.toml"));
        put(&file, "ann", b"secret of ann", Some(Role::Admin));
        (dir, file)
    }

    fn put(file: &UsersFile, name: &str, password: &[u8], role: Option<Role>) {
        let verifiers =
            Hash::ALL.map(|hash| Verifier::new(hash, &Password::new(password))).to_vec();
        let name = name.to_owned();
        let grants = Vec::new();
        let tokens = Vec::new();
        let user = User { name, role, grants, verifiers, tokens };
        file.change(|users| {
            users.put(user);
            Ok(())
        })
        .unwrap();
    }

    fn plain(access: &Access, message: &[u8]) -> Result<Principal, LoginError> {
        match Login::begin(Mechanism::Plain).step(access, message)? {
            Step::LoggedIn(principal, _) => Ok(principal),
            Step::Asked(_) => panic!("PLAIN asks nothing"),
        }
    }

    fn asked(access: &Access, name: &str) -> String {
        let first = format!("n,,n={name},r=abc");
        match Login::begin(Mechanism::Scram(Hash::Sha256)).step(access, first.as_bytes()).unwrap() {
            Step::Asked(asked) => String::from_utf8(asked).unwrap(),
            Step::LoggedIn(..) => panic!("SCRAM asks first"),
        }
    }

    #[test]
    fn users_log_in_and_changes_apply_immediately() {
        let (_dir, file) = with_ann();
        let access = Access::of_users(file.clone()).unwrap();
        assert_eq!(access.everybody(), None);
        assert_eq!(plain(&access, b"\0ann\0secret of ann"), Ok(Principal::user("ann")));
        assert_eq!(plain(&access, b"\0ann\0secret of bob"), Err(LoginError::Credentials));
        assert_eq!(plain(&access, b"\0bob\0secret of ann"), Err(LoginError::Credentials));
        let ann = Principal::user("ann");
        let topic = Resource::Topic("a");
        assert!(access.allow(&ann, Operation::Read, topic));

        put(&file, "ann", b"another one", None);
        assert!(access.refresh().unwrap() && !access.refresh().unwrap());
        assert_eq!(plain(&access, b"\0ann\0secret of ann"), Err(LoginError::Credentials));
        assert_eq!(plain(&access, b"\0ann\0another one"), Ok(ann.clone()));
        assert!(!access.allow(&ann, Operation::Read, topic));
    }

    #[test]
    fn unreadable_file_keeps_the_users_and_is_reported_once() {
        let (_dir, file) = with_ann();
        let access = Access::of_users(file.clone()).unwrap();
        let good = std::fs::read(file.path()).unwrap();
        std::fs::write(file.path(), "nonsense").unwrap();
        assert!(access.refresh().is_err() && !access.refresh().unwrap());
        assert!(plain(&access, b"\0ann\0secret of ann").is_ok());
        std::fs::write(file.path(), good).unwrap();
        assert!(access.refresh().unwrap());
        std::fs::remove_file(file.path()).unwrap();
        assert!(access.refresh().is_err() && !access.refresh().unwrap());
        assert!(plain(&access, b"\0ann\0secret of ann").is_ok());
    }

    /// Checks that the users file is reloaded after `chmod`, which changes neither its contents nor
    /// its modification time.
    #[test]
    fn file_is_reloaded_after_its_mode_is_fixed() {
        use std::os::unix::fs::PermissionsExt as _;
        let (_dir, file) = with_ann();
        let access = Access::of_users(file.clone()).unwrap();
        let mode = |mode| {
            std::fs::set_permissions(file.path(), std::fs::Permissions::from_mode(mode)).unwrap();
        };
        put(&file, "ann", b"another one", None);
        mode(0o644);
        assert!(access.refresh().is_err());
        mode(0o600);
        assert!(access.refresh().unwrap());
        assert!(plain(&access, b"\0ann\0another one").is_ok());
    }

    #[test]
    fn io_error_on_the_users_file_is_retried() {
        let (dir, file) = with_ann();
        let access = Access::of_users(file.clone()).unwrap();
        let LoginMode::Users(_, seen) = &access.kind else { panic!("it has users") };
        put(&file, "ann", b"another one", None);
        // Simulate a read that failed because no file descriptor was free.
        *seen.lock() = UsersFileState { stamp: file.stamp(), read_error: Some(AccessError::FILE) };
        assert!(access.refresh().unwrap() && !access.refresh().unwrap());
        assert!(plain(&access, b"\0ann\0another one").is_ok());
        let nothing = UsersFile::new(dir.path().join("nothing"));
        assert_eq!(nothing.read().unwrap_err().code(), AccessError::FILE);
    }

    #[test]
    fn token_authenticates_its_user_until_revoked() {
        let (_dir, file) = with_ann();
        let (token, new) = crate::Token::mint("ci").unwrap();
        let with = |tokens: Vec<crate::Token>| {
            file.change(|users| {
                let mut ann = users.get("ann").cloned().unwrap();
                ann.tokens = tokens;
                users.put(ann);
                Ok(())
            })
            .unwrap();
        };
        with(vec![token]);
        let access = Access::of_users(file.clone()).unwrap();
        assert_eq!(access.bearer(new.reveal()), Some(Principal::user("ann")));
        assert_eq!(access.bearer("hwt_"), None);
        assert!(!std::fs::read_to_string(file.path()).unwrap().contains(new.reveal()));
        with(Vec::new());
        assert!(access.refresh().unwrap());
        assert_eq!(access.bearer(new.reveal()), None);
    }

    #[test]
    fn only_removed_users_are_reported_as_gone() {
        let (_dir, file) = with_ann();
        let access = Access::of_users(file.clone()).unwrap();
        let ann = Principal::user("ann");
        assert!(!access.is_gone(&ann));
        file.change(|users| {
            users.remove("ann");
            Ok(())
        })
        .unwrap();
        access.refresh().unwrap();
        assert!(access.is_gone(&ann));
        let (private, _) = Access::private();
        assert!(!private.is_gone(&Principal::Server) && !access.is_gone(&Principal::Anonymous));
    }

    /// A name gets the same salt and iteration count on every attempt and after restarts, whether
    /// or not the user exists.
    #[test]
    fn unknown_user_is_indistinguishable_from_a_known_one() {
        let (_dir, file) = with_ann();
        let first = Access::of_users(file.clone()).unwrap();
        let second = Access::of_users(file).unwrap();
        let salted = |asked: String| asked.split_once(",s=").unwrap().1.to_owned();
        for name in ["ann", "bob"] {
            let one = salted(asked(&first, name));
            let two = salted(asked(&second, name));
            assert_eq!(one, two, "{name}");
            assert_eq!(one.len(), salted(asked(&first, "ann")).len(), "{name}");
        }
        assert_ne!(salted(asked(&first, "bob")), salted(asked(&first, "carl")));
    }

    #[test]
    fn only_the_internal_login_authenticates_as_the_server() {
        let (access, own) = Access::private();
        let message = format!("\0{}\0{}", own.name(), own.secret());
        assert_eq!(plain(&access, message.as_bytes()), Ok(Principal::Server));
        let (other, _) = Access::private();
        assert_eq!(plain(&other, message.as_bytes()), Err(LoginError::Credentials));
        assert!(!format!("{own:?} {access:?}").contains(own.secret()));
    }
}
