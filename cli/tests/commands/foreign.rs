//! Keys that hold an application's data or another library's lock. `connect` and `status` know no
//! keys, so they succeed.

use tokio::io::{self, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::config::helpers::row::{User, master, outcome, request};
use crate::shell::Host;
use crate::support::client;
use crate::support::fleet::Fleet;
use crate::support::resp;
use crate::support::server::Server;
use crate::support::wait::LONG_TTL;

#[tokio::test]
async fn application_data_is_reported_without_waiting_or_showing_it() {
    let (host, fleet) = Host::with_masters(3).await;
    fleet.run("SET text private:private").await;
    let long = "private".repeat(1000);
    fleet.run(&format!("SETEX long 600 {long}")).await;
    fleet.run("HSET hash private private").await;
    fleet.run("ZADD board 1 private").await;
    for key in ["text", "long", "hash", "board"] {
        for (command, flags, status) in [
            ("run", "--quiet -- true", 65),
            ("run", "--shared -v -- true", 65),
            ("run", "--once-per 1d --json -- true", 65),
            ("unlock", "-y", 65),
            ("who", "-v", 0),
            ("who", "--json", 0),
        ] {
            host.run(&format!("redquorum {command} {key} {flags}"))
                .await
                .gave(status, "lock")
                .without("prefix")
                .without("private");
        }
        host.run(&format!("redquorum run {key} --key-prefix lock: -- true"))
            .await
            .gave(0, "");
    }
}

#[tokio::test]
async fn a_value_that_may_be_a_lock_is_shown_only_in_the_json_token() {
    let (host, fleet) = Host::with_masters(3).await;
    fleet.run("SETEX cart 600 private:private").await;
    host.run("redquorum who cart -v")
        .await
        .gave(0, "another library")
        .without("private");
    host.run("redquorum run cart -v -w 0s -- true")
        .await
        .gave(75, "")
        .without("private");
    let _waiter = host.start("redquorum run cart -v -- true 2>err");
    host.wait_for("err", "another library").await;
    assert!(!host.read("err").contains("private"));
    let who = host.run("redquorum who cart --json").await.json();
    assert!(
        who["state"] == "held" && who["holders"][0]["owner"].is_null(),
        "{who}"
    );
    assert_eq!(who["holders"][0]["token"], "private:private");
}

#[tokio::test]
async fn data_in_place_of_the_fencing_counter_ends_the_wait() {
    let (host, fleet) = Host::with_masters(3).await;
    fleet.run("SET {a}:fence private").await;
    host.run("redquorum run a -q -- true")
        .await
        .gave(69, "counter")
        .without("private");
}

#[tokio::test]
async fn a_bare_uuid_is_not_shown() {
    let (host, fleet) = Host::with_masters(3).await;
    let uuid = "0123456789ab4cde8f0123456789abcd";
    fleet.run(&format!("SETEX session 600 {uuid}")).await;
    for command in ["list", "who session", "unlock session -y"] {
        host.run(&format!("redquorum {command}"))
            .await
            .gave(0, "session")
            .without(uuid);
    }
}

#[tokio::test]
async fn a_waiter_names_the_data_that_keeps_it_from_a_quorum() {
    let (host, mut fleet) = Host::with_masters(3).await;
    fleet[0].run("SET a private").await;
    fleet[1].kill();
    let _waiter = host.start("redquorum run a --owner myself -- true 2>err");
    host.wait_for("err", "another library").await;
    assert!(!host.read("err").contains("myself"));
}

/// Relays one connection, and sets `job` to `token` before the second request that names it.
async fn lock_between_reads(listener: TcpListener, fleet: &Fleet, token: &str) -> io::Result<()> {
    let (mut requests, mut to_client) = listener.accept().await?.0.into_split();
    let (mut replies, mut to_master) = TcpStream::connect(fleet[0].addr()).await?.into_split();
    tokio::spawn(async move { io::copy(&mut replies, &mut to_client).await });
    let mut buffer = Vec::new();
    let mut was_read = false;
    while requests.read_buf(&mut buffer).await? > 0 {
        while let Some(request) = resp::take_frame(&mut buffer) {
            if resp::words(&request).contains(&&b"job"[..]) {
                if was_read {
                    fleet.run(&format!("SETEX job 600 {token}")).await;
                }
                was_read = true;
            }
            to_master.write_all(&request).await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_lock_that_is_taken_while_the_command_looks_is_not_foreign() {
    let fleet = Fleet::start(1).await;
    let other = fleet
        .client()
        .await
        .lock("other")
        .owner("web-1")
        .ttl(LONG_TTL)
        .await
        .unwrap();
    for (command, answer) in [("unlock -y", "meanwhile"), ("who", "web-1 has")] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let host = Host::new(&[format!("redis://{}", listener.local_addr().unwrap())]);
        let line = format!("redquorum {command} job");
        let relay = lock_between_reads(listener, &fleet, other.token());
        // The command may reset the connection when it exits.
        let (ran, _) = tokio::join!(host.run(&line), relay);
        ran.gave(0, answer);
        assert_eq!(fleet[0].ask::<usize>("DEL job").await, 1);
    }
}

/// A token of redis-py, which must not be shown.
const TOKEN: &str = "5f0c8a6e4b1d11ef9a3b0242ac120002";

/// Asserts that a request and `run` fail, and that each says all these phrases once.
async fn assert_refused(user: &User, phrases: &[&str]) {
    let redlock = user.builder.clone().connect().await.unwrap();
    let ran = user.host.run("redquorum run job -- true").await;
    for said in [request(&redlock, "job").await, outcome(ran.gave(65, ""))] {
        let said = said.unwrap_err();
        for phrase in phrases {
            assert_eq!(said.matches(phrase).count(), 1, "{phrase}: {said}");
        }
        assert!(!said.contains(TOKEN), "{said}");
    }
}

#[tokio::test]
async fn a_key_without_an_expiry_may_be_the_lock_of_redis_py() {
    let server = Server::start().await;
    let user = User::new(&master(server.url()));
    server.run(&format!("SET job {TOKEN} NX")).await;
    let remedy = "keep the name, and give that lock a timeout";
    assert_refused(&user, &["has no expiry", "another library's lock", remedy]).await;

    server.run(&format!("SET job {TOKEN} PX 500")).await;
    let redlock = user.builder.connect().await.unwrap();
    assert_eq!(request(&redlock, "job").await, Ok(()));
    server.run(&format!("SET job {TOKEN} PX 500")).await;
    user.host.run("redquorum run job -- true").await.gave(0, "");
}

#[tokio::test]
async fn a_hash_may_be_the_lock_of_redisson_or_the_data_of_an_application() {
    let server = Server::start().await;
    let user = User::new(&master(server.url()));
    server.run(&format!("HSET job {TOKEN} 1")).await;
    let remedy = "only if it is your application's data, give the lock another name";
    for expiry in ["PERSIST job", "EXPIRE job 3600"] {
        server.run(expiry).await;
        assert_refused(&user, &["kind of value", "another library's lock", remedy]).await;
    }

    let redlock = user.builder.connect().await.unwrap();
    assert_eq!(request(&redlock, "job:lock").await, Ok(()));
    let ran = user.host.run("redquorum run job:lock -- true").await;
    ran.gave(0, "");
}

#[tokio::test]
async fn other_keys_are_neither_listed_nor_removed() {
    let (host, fleet) = Host::with_masters(1).await;
    fleet[0].run("SETEX cart 600 private").await;
    host.run("redquorum list").await.gave(0, "").without("cart");
    host.run("redquorum unlock cart -y")
        .await
        .gave(65, "not a redquorum lock")
        .without("private");
    assert!(fleet[0].get("cart").await.is_some());
}

#[tokio::test]
async fn unlock_fails_if_the_masters_have_different_foreign_values() {
    let (host, mut fleet) = Host::with_masters(3).await;
    let assert_fails = async |arguments: &str| {
        host.run(&format!("redquorum unlock {arguments} -y"))
            .await
            .gave(65, "not a redquorum lock")
            .without("private");
    };
    for key in ["strings", "mixed", "single"] {
        fleet[0].run(&format!("SETEX {key} 600 private0")).await;
    }
    fleet[1].run("SETEX strings 600 private1").await;
    fleet[1].run("HSET mixed private private").await;
    for arguments in ["strings", "strings --json", "mixed"] {
        assert_fails(arguments).await;
    }

    // A value on one master blocks the lock only while another master is down.
    host.run("redquorum unlock single -y")
        .await
        .gave(0, "nobody has");
    fleet[2].kill();
    assert_fails("single").await;
    assert_eq!(
        fleet[0].ask::<usize>("EXISTS strings mixed single").await,
        3
    );
}

#[tokio::test]
async fn unlock_does_not_take_a_quarantine_for_a_foreign_value() {
    let server = Server::start().await;
    let host = Host::with_config(master(server.url()) + "ttl = '1h'");
    host.run("redquorum unlock job -y")
        .await
        .gave(0, "no quorum says");
}

#[tokio::test]
async fn a_lock_whose_name_is_that_of_a_setting_is_not_called_foreign() {
    let server = Server::start().await;
    let host = Host::new(&[server.url()]);
    let holder = client::connect(server.builder()).await;
    let _held = holder
        .lock("rotate_key_prefix")
        .auto_extend()
        .await
        .unwrap();
    let ran = host
        .run("redquorum run rotate_key_prefix -w 0s -- true")
        .await;
    ran.gave(75, "held by").without("another library");
    let _waiter = host.start("redquorum run rotate_key_prefix -- true 2>err");
    host.wait_for("err", "held by").await;
    assert!(!host.read("err").contains("another library"));
}
