//! An open connection, over the network or over a simulated stream.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use ::redis::aio::MultiplexedConnection;
use ::redis::{
    AsyncConnectionConfig, Client, Cmd, ConnectionInfo, Pipeline, RedisResult, Value, cmd,
    from_redis_value,
};
use futures::future::{BoxFuture, try_join_all};

use crate::master::redis::wire::login_renewal::LoginRenewal;
use crate::master::redis::wire::protocol::log_if_refused;
use crate::master::redis::wire::script::{self, LuaScript};
use crate::master::redis::wire::server_error::ServerError;
use crate::master::redis::wire::substitutes::Substitutes;

/// A handle to a connection. The connection is closed when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Connection {
    inner: MultiplexedConnection,
    /// What this handle sends in place of renamed commands. Later clones copy the substitutes.
    pub(crate) substitutes: Substitutes,
    /// False if `CONFIG GET` is known to be refused, so that the server does not log more refusals.
    pub(crate) may_read_config: bool,
    /// How often the server has reported a flush of any database. A report is counted before any
    /// later reply is delivered.
    pub(crate) flushes: Arc<AtomicU64>,
    login_renewal: Arc<LoginRenewal>,
    /// The task that drives a simulated connection. Over TCP, the redis crate owns that task.
    #[cfg(feature = "testing")]
    _driver: Option<Arc<tokio_util::task::AbortOnDropHandle<()>>>,
}

impl Connection {
    pub(crate) async fn open(
        info: ConnectionInfo,
        config: AsyncConnectionConfig,
    ) -> RedisResult<Self> {
        let client = Client::open(info)?;
        Ok(Self {
            inner: client
                .get_multiplexed_async_connection_with_config(&config)
                .await?,
            substitutes: Substitutes::default(),
            may_read_config: true,
            flushes: Arc::default(),
            login_renewal: Arc::default(),
            #[cfg(feature = "testing")]
            _driver: None,
        })
    }

    #[cfg(feature = "testing")]
    pub(crate) async fn simulate(
        connector: &dyn crate::runtime::simulation::Connector,
        info: ConnectionInfo,
        config: AsyncConnectionConfig,
    ) -> RedisResult<Self> {
        let stream = connector.connect(&info.addr().to_string()).await?;
        let (inner, driver) =
            MultiplexedConnection::new_with_config(info.redis_settings(), stream, config).await?;
        let driver = tokio_util::task::AbortOnDropHandle::new(tokio::spawn(driver));
        Ok(Self {
            inner,
            substitutes: Substitutes::default(),
            may_read_config: true,
            flushes: Arc::default(),
            login_renewal: Arc::default(),
            _driver: Some(driver.into()),
        })
    }

    /// Sends a command, in order with all others. An error reply is returned as an `Ok` value.
    pub(crate) async fn send(&mut self, command: &Cmd) -> RedisResult<Value> {
        if self.substitutes.is_empty() {
            let reply = self.inner.send_packed_command(command).await?;
            return self.login_renewal.wait_for_auth().await.map(|()| reply);
        }
        let mut replies = self
            .send_rewritten(self.substitutes.rewrite([command]), 1)
            .await?;
        Ok(replies.pop().unwrap_or(Value::Nil))
    }

    /// Like [`send`](Self::send), for several commands.
    pub(crate) async fn send_all(&mut self, pipeline: &Pipeline) -> RedisResult<Vec<Value>> {
        let count = pipeline.len();
        if self.substitutes.is_empty() {
            let replies = self.inner.send_packed_commands(pipeline, 0, count).await?;
            return self.login_renewal.wait_for_auth().await.map(|()| replies);
        }
        self.send_rewritten(self.substitutes.rewrite(pipeline.cmd_iter()), count)
            .await
    }

    /// Returns the replies to the last `count` commands. Boxed, to keep the usual futures small.
    fn send_rewritten(
        &mut self,
        pipeline: Pipeline,
        count: usize,
    ) -> BoxFuture<'_, RedisResult<Vec<Value>>> {
        Box::pin(async move {
            let mut replies = self
                .inner
                .send_packed_commands(&pipeline, 0, pipeline.len())
                .await?;
            self.login_renewal.wait_for_auth().await?;
            Ok(replies.split_off(replies.len().saturating_sub(count)))
        })
    }

    /// Sends `AUTH`, and returns whether the server has confirmed it. Otherwise all later commands
    /// fail, and the connection must be replaced.
    pub(crate) async fn renew_login(&self, user: Option<&str>, password: &str) -> bool {
        let connection = self.inner.clone();
        self.login_renewal.run(connection, user, password).await
    }

    pub(crate) async fn subscribe(&self, channel: &str) -> RedisResult<()> {
        self.inner.clone().subscribe(channel).await?;
        self.login_renewal.wait_for_auth().await
    }

    /// Like [`send`](Self::send), but an error reply is an `Err`.
    pub(crate) async fn ask(&self, command: Cmd) -> RedisResult<Value> {
        self.clone().send(&command).await?.extract_error()
    }

    /// Sends an optional command. Returns `None` if the server does not know or allow the command.
    pub(crate) async fn ask_optional(&self, command: Cmd) -> RedisResult<Option<Value>> {
        match self.ask(command.clone()).await {
            Err(error)
                if ServerError::of(&error).is_some_and(ServerError::affects_all_commands) =>
            {
                Err(error)
            }
            answer => log_if_refused(&command, answer),
        }
    }

    /// Loads the scripts that are called by hash. Returns whether the server allows that.
    pub(crate) async fn load_scripts(&self, with_ledger: bool) -> RedisResult<bool> {
        let load = async |script: &LuaScript| {
            let mut command = cmd("SCRIPT");
            command.arg("LOAD").arg(&script.text);
            log_if_refused(&command, self.ask(command.clone()).await)
        };
        let usual = script::CALLED_BY_HASH.into_iter().map(|script| &**script);
        let scripts: Vec<&LuaScript> = if with_ledger {
            usual
                .chain(script::CALLED_BY_HASH_WITH_LEDGER.map(|script| &**script))
                .map(LuaScript::with_ledger)
                .collect()
        } else {
            usual.collect()
        };
        let loaded = try_join_all(scripts.into_iter().map(load)).await?;
        Ok(loaded.iter().all(Option::is_some))
    }

    /// The server's settings whose names match the pattern. Empty if they can't be read.
    pub(crate) async fn config(&self, pattern: &str) -> RedisResult<HashMap<String, String>> {
        if !self.may_read_config {
            return Ok(HashMap::new());
        }
        let get = cmd("CONFIG").arg("GET").arg(pattern).take();
        let settings = self.ask_optional(get).await?;
        let settings = settings.and_then(|settings| from_redis_value(settings).ok());
        Ok(settings.unwrap_or_default())
    }

    /// Sends a command, and returns the error if the command itself is unknown or forbidden.
    pub(crate) async fn refusal(&self, command: Cmd) -> RedisResult<Option<ServerError>> {
        use ServerError::{DeniedCommand, NoLua, UnknownCommand};
        let answer = self.ask(command).await;
        match ServerError::of_answer(&answer) {
            Some(error @ (DeniedCommand | NoLua | UnknownCommand)) => Ok(Some(error)),
            Some(error) if !error.affects_all_commands() => Ok(None),
            _ => answer.map(|_| None),
        }
    }
}
