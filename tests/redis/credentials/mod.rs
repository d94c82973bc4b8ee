//! Passwords and tokens.

mod password_files;
mod providers;
mod secrets;

use crate::support::server::Server;

async fn set_password(server: &Server, user: &str, password: &str) {
    server
        .run(&format!(
            "ACL SETUSER {user} reset on >{password} ~* allchannels +@all"
        ))
        .await;
}

fn url(server: &Server) -> String {
    format!("redis://app@{}", server.addr())
}
