//! Ports that no other test is given, in this process or in another.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::sync::Mutex;

use super::rng::random;

/// The ports that this process has reserved last. They are not reused, because a client can outlive
/// its test while it tries to deliver a release, and would connect to the port's next owner.
static RECENT: Mutex<VecDeque<u16>> = Mutex::new(VecDeque::new());
const MOST_RECENT: usize = 5_000;

/// A TCP port that stays reserved while nothing listens on it. Otherwise the clients of a killed
/// server could find another test's server at its address.
///
/// The reservation is a UDP socket with the same number: all processes see it, and it ends with
/// this one.
pub struct Port(UdpSocket);

impl Port {
    /// Picks a port below those of cluster buses, which are 10 000 higher. Both stay below the
    /// ports of outgoing connections, which begin at 32 768: no server can bind one of those for a
    /// minute after its use, and a client that keeps dialling one ends up talking to itself.
    pub fn reserve() -> Self {
        let mut recent = RECENT.lock().expect("no holder panics");
        loop {
            let number = 12_000 + (random() % 10_000) as u16;
            let address = (Ipv4Addr::LOCALHOST, number);
            if !recent.contains(&number)
                && let Ok(reservation) = UdpSocket::bind(address)
                && TcpListener::bind(address).is_ok()
            {
                recent.push_front(number);
                recent.truncate(MOST_RECENT);
                return Self(reservation);
            }
        }
    }

    /// Its number.
    pub fn number(&self) -> u16 {
        self.0.local_addr().expect("it is bound").port()
    }
}

/// A port that is free now, for a listener that never stops.
pub fn free_port() -> u16 {
    Port::reserve().number()
}
