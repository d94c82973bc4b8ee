//! Resource names and sources of masters that work on real servers.

use crate::acquire::{holding, redlock};
use crate::support::masters::{shared, unique};
use crate::support::wait::LONG_TTL;
use crate::support::{self, client};

#[tokio::test]
async fn any_bytes_are_a_resource_and_the_key_is_exactly_them() {
    let redlock = redlock().await;
    let mut long = unique("lock").into_bytes();
    long.resize(8 * 1024, b'x');
    let braces = unique("{a}{b").into_bytes();
    let nul = [unique("nul").as_bytes(), b"\0\r\n*3"].concat();
    let invalid_utf8 = [unique("bytes").as_bytes(), b"\xff\xfe"].concat();
    for resource in [long, braces, nul, invalid_utf8] {
        let lock = redlock.lock(&resource).await.unwrap();
        assert_eq!(lock.resource(), resource);
        assert!(holding(&resource, lock.token()).await >= 3);
        lock.extend(LONG_TTL).await.unwrap();
        lock.release().await.unwrap();
        shared().await.assert_free(&resource).await;
    }
}

#[tokio::test]
async fn clients_of_the_redis_crate_are_masters_too() {
    let urls = shared().await.urls();
    let clients = urls.iter().map(|url| redis::Client::open(&**url).unwrap());
    let redlock = client::connect(support::builder().redis_clients(clients)).await;
    let lock = redlock.lock(unique("lock")).await.unwrap();
    assert_eq!(lock.release().await.unwrap().masters, 5);
}
