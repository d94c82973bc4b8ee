//! One server of a profile, and a host whose library and command are configured for it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use redquorum::{Config, Redlock};
use tokio::time::timeout;

use crate::feature::Feature;
use crate::profile::Rented;
use crate::shell::Host;
use crate::support::authority::Authority;
use crate::support::client;
use crate::support::kind::Kind;
use crate::support::proxy::{Flow, Proxy};
use crate::support::server::Server;
use crate::support::wait::LIMIT;

pub struct Site {
    pub server: Server,
    pub host: Host,
    url: String,
    settings: String,
    _relay: Option<Proxy>,
}

/// All warnings of `status`, and the faults of masters other than a quarantine.
#[derive(Debug)]
pub struct Status {
    pub complaints: Vec<String>,
    has_fault: bool,
}

impl Site {
    /// The server votes at once.
    pub async fn start(rented: Rented, prefix: &str) -> Self {
        let mut site = Self::start_in_quarantine(rented, prefix).await;
        site.settings += "restart-quarantine = false\n";
        site.write_config();
        site
    }

    pub async fn start_in_quarantine(rented: Rented, prefix: &str) -> Self {
        let arguments = match rented {
            Rented::Arguments(arguments) => arguments,
            _ => &[],
        };
        let server = Server::start_with(arguments).await;
        let mut relay = None;
        let url = match rented {
            Rented::Arguments(_) => server.url(),
            Rented::Acl(rules) => {
                server
                    .run(&format!("ACL SETUSER app on >password {rules}"))
                    .await;
                format!("redis://app:password@{}", server.addr())
            }
            Rented::Behind(imitation) => {
                format!("redis://{}", imitation.in_front_of(server.addr()).await)
            }
            Rented::Distant => {
                let relay = relay.insert(Proxy::in_front_of(server.addr()).await);
                relay.both(Flow::Delay(Duration::from_millis(125)));
                relay.url()
            }
            Rented::UnknownAuthority => serve_tls(&server, &Authority::new()).await,
        };
        let site = Self {
            server,
            host: Host::new(&[]),
            url,
            settings: format!("key-prefix = '{prefix}'\n"),
            _relay: relay,
        };
        site.write_config();
        site
    }

    pub fn accept(&mut self, risk: &str) {
        self.settings += &format!("accept-risk = '{risk}'\n");
        self.write_config();
    }

    fn write_config(&self) {
        self.host.write(
            "config.toml",
            format!("masters = ['{}']\n{}", self.url, self.settings),
        );
    }

    /// On some servers it never gets a vote.
    pub fn cold_client(&self) -> Redlock {
        let config: Config = toml::from_str(&self.host.read("config.toml")).unwrap();
        client::cold(config.builder())
    }

    /// The features that fail, with their errors.
    pub async fn failures(&self) -> BTreeMap<Feature, String> {
        let clients = [self.cold_client(), self.cold_client()];
        let results = join_all(Feature::all().map(async |feature| {
            let result = timeout(LIMIT, feature.exercise(&self.host, &clients)).await;
            let error = result
                .unwrap_or_else(|_| panic!("{feature:?} waits for ever"))
                .err()?;
            Some((feature, error.to_string()))
        }));
        results.await.into_iter().flatten().collect()
    }

    pub async fn status(&self) -> Status {
        let status = self.host.run("redquorum status --json").await.json();
        let fault = status["masters"][0]["fault"].as_str();
        let fault = fault.filter(|fault| !fault.starts_with("in quarantine"));
        let warnings = status["warnings"].as_array().unwrap().iter();
        let complaints = warnings
            .map(|warning| warning.as_str().unwrap())
            .chain(fault);
        Status {
            complaints: complaints.map(str::to_owned).collect(),
            has_fault: fault.is_some(),
        }
    }

    /// Adds the ACL rules that `status` names, or else opts out of the verification.
    pub async fn follow(&mut self, status: &Status) {
        let words = status
            .complaints
            .iter()
            .flat_map(|text| text.split([' ', ',']));
        for rule in words.filter(|word| word.starts_with(['+', '~'])) {
            self.server.run(&format!("ACL SETUSER app {rule}")).await;
        }
        if status.names("volatile-lru") {
            self.server
                .run("CONFIG SET maxmemory-policy volatile-lru")
                .await;
        }
        if status.names("#insecure") {
            self.url += "#insecure";
            self.write_config();
            assert!(self.status().await.names("can pose as the server"));
        }
    }
}

impl Status {
    pub fn names(&self, text: &str) -> bool {
        self.complaints
            .iter()
            .any(|complaint| complaint.contains(text))
    }

    /// The features that it says will fail.
    pub fn predicts(&self) -> BTreeSet<Feature> {
        let fails = |feature: &Feature| match feature {
            _ if self.has_fault || self.names("all locks fail") => true,
            _ if feature.is_fenced() => {
                self.names("fenced locks and elections fail")
                    || self.names("fenced locks, elections and")
            }
            _ if feature.leaves_key() => {
                self.names("jobs that run once and minimum holds are refused")
            }
            Feature::Run => self.names("`redquorum run` fail"),
            Feature::Lock(Kind::Shared) => self.names("read locks fail"),
            Feature::List => self.names("listing locks fails"),
            Feature::Lock(_) => false,
        };
        Feature::all().filter(fails).collect()
    }
}

/// Has the server listen with TLS too, and returns that URL.
pub async fn serve_tls(server: &Server, authority: &Authority) -> String {
    authority
        .serve(server, "here", &["tls-auth-clients", "no"])
        .await
}
