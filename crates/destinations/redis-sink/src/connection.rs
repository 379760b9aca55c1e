//! One connection to the server: the socket, the login and the timeouts.

use std::sync::Arc;
use std::time::Duration;

use highwater_keyed_sink::kind::Access;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Cmd, FromRedisValue, Pipeline, RedisConnectionInfo, Value};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::error::{self, CODES, Result};
use crate::server;
use crate::settings::RedisSettings;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection that is opened at its first use. A clone has its own.
///
/// It never reconnects, because a transaction's `WATCH` would be lost unnoticed. After an error it
/// can be inside a transaction, so its owner must be dropped.
pub(crate) struct LazyConnection {
    settings: Arc<RedisSettings>,
    connection: Option<Connection>,
}

impl LazyConnection {
    pub(crate) const fn new(settings: Arc<RedisSettings>) -> Self {
        Self { settings, connection: None }
    }

    pub(crate) async fn get(&mut self) -> Result<&mut Connection> {
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(&self.settings).await?,
        };
        Ok(self.connection.insert(connection))
    }
}

impl Clone for LazyConnection {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(&self.settings))
    }
}

/// A connection to a primary, in the configured database.
pub(crate) struct Connection {
    address: String,
    client: MultiplexedConnection,
    /// The task that reads and writes the socket for `client`.
    socket_task: JoinHandle<()>,
}

impl Connection {
    async fn open(settings: &RedisSettings) -> Result<Self> {
        let access = &settings.access;
        let mut connection = timeout(CONNECT_TIMEOUT, Self::connect(access))
            .await
            .unwrap_or_else(|_| Err(no_reply(CONNECT_TIMEOUT)))
            .map_err(|cause| error::connection_failed(&access.authority(), &cause))?;

        connection.log_in(access).await?;
        server::require_primary(&mut connection).await?;
        if settings.database != 0 {
            connection.select(settings.database).await?;
        }
        Ok(connection)
    }

    async fn connect(access: &Access) -> Result<Self, String> {
        let socket = TcpStream::connect((access.host.as_str(), access.port))
            .await
            .map_err(|error| error.to_string())?;
        socket.set_nodelay(true).map_err(|error| error.to_string())?;
        match &access.tls {
            Some(tls) => Self::over_stream(access, tls.encrypt(&access.host, socket).await?).await,
            None => Self::over_stream(access, socket).await,
        }
    }

    /// Starts the client on a plain or encrypted socket.
    async fn over_stream<S>(access: &Access, stream: S) -> Result<Self, String>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        // The library must send no command by itself, or its errors would bypass `parse`.
        // `await_reply` applies the timeout.
        let info = RedisConnectionInfo::default().set_skip_set_lib_name();
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let (client, driver) = MultiplexedConnection::new_with_config(&info, stream, config)
            .await
            .map_err(|error| error.to_string())?;
        Ok(Self { address: access.authority(), client, socket_task: tokio::spawn(driver) })
    }

    async fn log_in(&mut self, access: &Access) -> Result<()> {
        let user = access.user.as_deref().filter(|user| !user.is_empty());
        if user.is_none() && access.password.is_none() {
            return Ok(());
        }

        // A user with `nopass` accepts any password.
        let password = access.password.as_deref().unwrap_or_default();
        match self.send(redis::cmd("AUTH").arg(user).arg(password)).await? {
            // The reply is left out, because a proxy's could repeat the password.
            Value::ServerError(_) => Err(error::login_rejected()),
            _ => Ok(()),
        }
    }

    async fn select(&mut self, database: u32) -> Result<()> {
        match self.send(redis::cmd("SELECT").arg(database)).await? {
            Value::ServerError(reply) if reply.code() == "ERR" => {
                Err(error::missing_database(database))
            }
            reply => parse(reply),
        }
    }

    /// Runs a command.
    pub(crate) async fn query<T: FromRedisValue>(&mut self, command: &Cmd) -> Result<T> {
        parse(self.send(command).await?)
    }

    /// Runs a command that a service may have removed, or the user may not run. Then it returns
    /// `None`.
    pub(crate) async fn query_if_allowed<T: FromRedisValue>(
        &mut self,
        command: &Cmd,
    ) -> Result<Option<T>> {
        match self.send(command).await? {
            Value::ServerError(reply) if matches!(reply.code(), "ERR" | "NOPERM") => Ok(None),
            reply => parse(reply).map(Some),
        }
    }

    /// Runs commands in one round trip. Fails with the first error among their replies.
    pub(crate) async fn query_all<T: FromRedisValue>(&mut self, commands: &Pipeline) -> Result<T> {
        let request = self.client.send_packed_commands(commands, 0, commands.len());
        parse(Value::Array(await_reply(&self.address, request).await?))
    }

    /// Checks that the server would accept these commands, without running them. It checks
    /// permissions when it queues a transaction's commands. The connection stays usable after a
    /// rejection.
    pub(crate) async fn rehearse(&mut self, mut commands: Pipeline) -> Result<()> {
        self.query::<()>(&redis::cmd("MULTI")).await?;
        match self.query_all(commands.cmd("DISCARD")).await {
            // Full memory is temporary and is no missing permission, so it must not prevent an edit
            // of the pipeline.
            Err(full) if full.code == error::MEMORY_FULL => Ok(()),
            result => result,
        }
    }

    async fn send(&mut self, command: &Cmd) -> Result<Value> {
        await_reply(&self.address, self.client.send_packed_command(command)).await
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // The task would keep the socket open until a stalled server has answered.
        self.socket_task.abort();
    }
}

async fn await_reply<T>(
    address: &str,
    request: impl Future<Output = redis::RedisResult<T>>,
) -> Result<T> {
    match timeout(REPLY_TIMEOUT, request).await {
        Ok(Ok(reply)) => Ok(reply),
        Ok(Err(cause)) => Err(error::connection_failed(address, &describe(&cause))),
        Err(_) => Err(error::connection_failed(address, &no_reply(REPLY_TIMEOUT))),
    }
}

fn describe(cause: &redis::RedisError) -> String {
    match cause.kind() {
        redis::ErrorKind::Parse => "the reply is not in Redis's protocol".to_owned(),
        _ => cause.to_string(),
    }
}

fn no_reply(waited: Duration) -> String {
    format!("no reply within {} s", waited.as_secs())
}

/// Converts a reply. An error reply, even inside an array, becomes the sink's error.
fn parse<T: FromRedisValue>(reply: Value) -> Result<T> {
    let reply = reply.extract_error().map_err(|reply| {
        error::from_reply(reply.code().unwrap_or_default(), reply.detail().unwrap_or_default())
    })?;
    // The parser's message would quote the reply, which can be a row.
    redis::from_redis_value(reply)
        .map_err(|_| CODES.interrupted("Redis sent a reply of an unexpected type"))
}
