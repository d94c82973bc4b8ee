//! Builds the masters of one `Redlock`, which share a dialer, and one [`Discovery`] per group.

use std::sync::Arc;

use crate::master::redis::RedisMaster;
use crate::master::redis::link::Link;
use crate::master::redis::route::timeouts::ConnectionTimeouts;
use crate::master::redis::route::{
    CredentialSources, Dialer, Discovery, FileError, Route, TlsFiles,
};
use crate::master::redis::voter::MasterInfo;
use crate::master::{ConnectionOwner, Eligibility, Master};
use crate::settings::shared::ConnectionName;

pub(crate) struct Network {
    dialer: Arc<Dialer>,
    discoveries: Vec<Arc<Discovery>>,
}

impl Network {
    pub(crate) fn new(
        name: ConnectionName,
        timeouts: ConnectionTimeouts,
        credentials: CredentialSources,
        tls: TlsFiles,
    ) -> Result<Self, FileError> {
        Ok(Self {
            dialer: Arc::new(Dialer::new(name, timeouts, credentials, tls)?),
            discoveries: Vec::new(),
        })
    }

    /// Returns a factory that creates this master on any runtime, always with the same
    /// `MasterInfo`.
    pub(crate) fn opener(
        &mut self,
        route: Route,
        master: usize,
        eligibility: &Eligibility,
    ) -> impl Fn(ConnectionOwner) -> Arc<dyn Master> + use<> {
        let mut eligibility = eligibility.clone();
        if let Some(tag) = route.tag() {
            eligibility.key_prefix = [tag.as_bytes(), &eligibility.key_prefix].concat().into();
        }
        let discovery = self.discovery(&route, &eligibility);
        let dialer = self.dialer.clone();
        let master_info = Arc::new(MasterInfo::new(eligibility, master, route.clone()));
        move |owner| {
            let link = Link::new(
                route.clone(),
                dialer.clone(),
                discovery.clone(),
                master_info.clone(),
                owner,
            );
            Arc::new(RedisMaster::new(link))
        }
    }

    fn discovery(&mut self, route: &Route, eligibility: &Eligibility) -> Option<Arc<Discovery>> {
        let group = route.group.as_ref()?;
        if let Some(shared) = self
            .discoveries
            .iter()
            .find(|known| Arc::ptr_eq(&known.group, group))
        {
            return Some(shared.clone());
        }
        let new = Arc::new(Discovery::new(
            group.clone(),
            self.dialer.clone(),
            eligibility.clock,
            &eligibility.key_prefix,
        ));
        self.discoveries.push(new.clone());
        Some(new)
    }
}
