//! More requests than the masters can serve, distant servers, and fleets of clients.

mod admission;
mod distant_server;
mod fleet;
