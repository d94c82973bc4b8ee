//! Builds the masters of a Sentinel group or a cluster.

use std::sync::Arc;

use ::redis::Client;

use super::link::Link;
use super::route::Route;
use super::route::finder::{Finder, OVERLAP, host_of, slots, tag};
use super::server_info::ServerRecord;
use super::{InvalidUrl, RedisMaster, Timeouts};
use crate::coordinator::Opener;
use crate::master::Eligibility;

impl Route {
    /// To the master of a group, by the URLs of its sentinels. The master's own URL has the name of the group in the place
    /// of a host.
    pub(crate) fn of_sentinels<'a>(
        master: &str,
        sentinels: impl Iterator<Item = &'a str>,
    ) -> Result<Self, InvalidUrl> {
        let route = Self::parse(master)?;
        let group = host_of(route.client().get_connection_info().addr());
        let sentinels = clients(&group, sentinels)?;
        let address = format!("{group} (sentinels)");
        Ok(route.found_by(Finder::Sentinels { sentinels, group }, address))
    }

    /// To so many masters of a cluster, by the URLs of some of its nodes.
    pub(crate) fn of_cluster<'a>(
        nodes: impl Iterator<Item = &'a str>,
        voters: usize,
    ) -> Result<Vec<Self>, InvalidUrl> {
        let nodes = clients("", nodes)?;
        let first = nodes[0].get_connection_info().addr().to_string();
        let voter = |slot| {
            let tag: Arc<str> = tag(slot).into();
            let address = format!("{first} (cluster, keys {tag}…)");
            let finder = Finder::Cluster {
                nodes: nodes.clone(),
                known: Arc::default(),
                slot,
                tag,
            };
            Self::new(nodes[0].clone()).found_by(finder, address)
        };
        Ok(slots(voters).map(voter).collect())
    }

    /// What makes this master for each runtime. What is known of the server is the same for all.
    pub(crate) fn opener(
        self,
        master: usize,
        timeouts: Timeouts,
        eligibility: &Eligibility,
    ) -> Opener {
        let mut eligibility = eligibility.clone();
        if self.moves() {
            eligibility.quarantine = eligibility.quarantine.with_overlap(OVERLAP);
        }
        if let Some(tag) = self.tag() {
            eligibility.key_prefix = [tag.as_bytes(), &eligibility.key_prefix].concat().into();
        }
        let record = ServerRecord::new(eligibility, master, self.address().clone());
        let record = Arc::new(record);
        Box::new(move |caller| {
            let link = Link::new(self.clone(), timeouts, record.clone(), caller);
            Arc::new(RedisMaster::new(link))
        })
    }
}

/// The clients for these URLs, of which there must be one. `of` is what they are for.
fn clients<'a>(of: &str, urls: impl Iterator<Item = &'a str>) -> Result<Vec<Client>, InvalidUrl> {
    let client = |url| Route::parse(url).map(|route| route.client().clone());
    let clients = urls.map(client).collect::<Result<Vec<_>, _>>()?;
    match clients.is_empty() {
        false => Ok(clients),
        true => Err(InvalidUrl {
            url: of.to_owned(),
            reason: "nobody is named who knows where it is".into(),
        }),
    }
}
