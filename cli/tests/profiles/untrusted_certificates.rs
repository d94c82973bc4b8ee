//! Certificates that are not trusted: when they end a wait, and the `#insecure` opt-in.

use std::time::Duration;

use redquorum::{Fault, Wait};
use tokio::time::sleep;

use crate::permanent_faults::refusal;
use crate::site::serve_tls;
use crate::support::authority::Authority;
use crate::support::fleet::Fleet;
use crate::support::server::Server;
use crate::support::wait::{eventually, finished};
use crate::support::{self, client};

#[tokio::test]
async fn the_opt_in_for_one_master_weakens_no_other() {
    let fleet = Fleet::start(3).await;
    let authority = Authority::new();
    let mut urls = Vec::new();
    for master in 0..3 {
        urls.push(serve_tls(&fleet[master], &authority).await);
    }
    let other = Authority::new();
    for (opted, has_ca_file) in [(0, false), (1, true), (2, false)] {
        let mut urls = urls.clone();
        urls[opted] += "/#insecure";
        let mut builder = support::builder().masters(urls);
        if has_ca_file {
            builder = builder.tls_ca_file(other.certificate("authority"));
        }
        let redlock = client::cold(builder);
        for (number, master) in redlock.masters().await.masters().iter().enumerate() {
            let is_warned = master
                .warnings
                .iter()
                .any(|text| text.contains("#insecure"));
            let is_untrusted = matches!(master.fault, Some(Fault::Untrusted { .. }));
            let expected = (number == opted, number == opted, number != opted);
            assert_eq!(
                (master.votes(), is_warned, is_untrusted),
                expected,
                "{master:?}"
            );
        }
        assert!(refusal(&redlock).await.is_permanent());
    }
}

#[tokio::test]
async fn one_untrusted_node_does_not_make_a_clusters_outage_permanent() {
    let server = Server::start().await;
    let authority = Authority::new();
    let mut down = Server::start().await;
    down.kill();
    let nodes = [
        serve_tls(&server, &authority).await,
        format!("rediss://{}", down.addr()),
    ];
    let redlock = client::cold(support::builder().cluster(nodes, 3));
    let error = redlock.lock("a").try_once().await.unwrap_err();
    assert!(!error.is_permanent(), "{error}");
}

#[tokio::test]
async fn a_certificate_that_turns_bad_later_is_waited_out() {
    let server = Server::start().await;
    let [trusted, other] = [Authority::new(), Authority::new()];
    let builder = support::builder().masters([serve_tls(&server, &trusted).await]);
    let redlock = client::connect(builder.tls_ca_file(trusted.certificate("authority"))).await;
    drop(redlock.lock("a").await.unwrap());
    let present = async |authority: &Authority| {
        let files = [authority.certificate("here"), authority.key("here")];
        let [certificate, key] = files.each_ref().map(|file| file.to_str().unwrap());
        let mut set = redis::cmd("CONFIG");
        set.arg(("SET", "tls-cert-file", certificate, "tls-key-file", key));
        support::inspect::ask::<()>(&server.url(), &set).await;
    };
    present(&other).await;
    server.run("CLIENT KILL USER default").await;
    eventually("it is rejected", async || {
        let states = redlock.masters().await;
        let fault = &states.masters()[0].fault;
        fault
            .as_ref()
            .is_some_and(|fault| fault.to_string().contains("certificate"))
    })
    .await;
    let waiting = tokio::spawn(redlock.lock("b").wait(Wait::Forever).into_future());
    sleep(Duration::from_secs(1)).await;
    present(&trusted).await;
    drop(finished(waiting).await.unwrap().unwrap());
}
