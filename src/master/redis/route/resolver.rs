//! Looks up the names of servers.
//!
//! A look-up can block its thread for a long time, and can't be cancelled. In a runtime's blocking
//! pool, the abandoned look-ups of one name would leave no thread for the others.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;

use ::redis::RedisFuture;
use ::redis::io::AsyncDNSResolver;
use tokio::runtime::Handle;

use crate::runtime::offload::Offload;

#[derive(Clone)]
pub(super) struct Resolver {
    threads: Arc<Offload>,
    /// The answer for any name.
    fixed: Option<IpAddr>,
}

impl Resolver {
    pub(super) fn new() -> Self {
        Self {
            threads: Arc::new(Offload::new("the look-up of its name")),
            fixed: None,
        }
    }

    /// A copy that resolves any name to `fixed`, if that is set.
    pub(super) fn with_fixed(&self, fixed: Option<IpAddr>) -> Self {
        Self {
            fixed,
            ..self.clone()
        }
    }
}

impl AsyncDNSResolver for Resolver {
    fn resolve<'a, 'b: 'a>(
        &'a self,
        host: &'b str,
        port: u16,
    ) -> RedisFuture<'a, Box<dyn Iterator<Item = SocketAddr> + Send + 'a>> {
        Box::pin(async move {
            let addresses = match self.fixed.or_else(|| host.parse().ok()) {
                Some(ip) => vec![SocketAddr::new(ip, port)].into_iter(),
                None => {
                    let name = (host.to_owned(), port);
                    let look_up = async move { name.to_socket_addrs() };
                    let server = format!("{host}:{port}");
                    let found = self.threads.run(&server, Handle::current(), look_up);
                    found.await??
                }
            };
            Ok(Box::new(addresses) as Box<_>)
        })
    }
}
