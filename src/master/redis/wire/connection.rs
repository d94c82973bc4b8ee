//! An open connection, over the network or over a simulated stream.

use std::ops::{Deref, DerefMut};

use ::redis::aio::MultiplexedConnection;
use ::redis::{AsyncConnectionConfig, Client, Cmd, ConnectionInfo, RedisResult, Value};

use crate::master::redis::wire::protocol::{ask, none_if_refused};
use crate::master::redis::wire::server_error::ServerError;

/// Clones share the connection; it is closed when the last is dropped.
#[derive(Clone)]
pub(crate) struct Connection {
    inner: MultiplexedConnection,
    /// Over TCP, the redis crate owns the task that drives the connection.
    #[cfg(feature = "testing")]
    _driver: Option<std::sync::Arc<tokio_util::task::AbortOnDropHandle<()>>>,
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
            _driver: Some(driver.into()),
        })
    }

    pub(crate) async fn ask(&self, command: Cmd) -> RedisResult<Value> {
        ask(self.clone(), &command).await
    }

    /// Sends a command that the client can do without: `None` if the server does not know or allow
    /// it.
    pub(crate) async fn ask_optional(&self, command: Cmd) -> RedisResult<Option<Value>> {
        match self.ask(command).await {
            Err(error)
                if ServerError::of(&error).is_some_and(ServerError::affects_all_commands) =>
            {
                Err(error)
            }
            answer => none_if_refused(answer),
        }
    }
}

impl Deref for Connection {
    type Target = MultiplexedConnection;

    fn deref(&self) -> &MultiplexedConnection {
        &self.inner
    }
}

impl DerefMut for Connection {
    fn deref_mut(&mut self) -> &mut MultiplexedConnection {
        &mut self.inner
    }
}
