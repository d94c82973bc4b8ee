//! A program with TLS of its own. It takes the steps that its arguments name, and prints the
//! outcome of each.

#[cfg(feature = "native-tls")]
mod own_native;
#[cfg(any(feature = "aws-lc-rs", feature = "ring"))]
mod own_rustls;

use std::env;
use std::time::Duration;

use redquorum::Redlock;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> Result {
    let redlock = client()?;
    for step in env::args().skip(1) {
        let outcome = match step.as_str() {
            "lock" => lock(&redlock).await,
            "connect" => connect(&redlock).await,
            #[cfg(any(feature = "aws-lc-rs", feature = "ring"))]
            "install" => own_rustls::install_provider(),
            #[cfg(any(feature = "aws-lc-rs", feature = "ring"))]
            "rustls" => own_rustls::handshake(),
            #[cfg(feature = "native-tls")]
            "native" => own_native::handshake(),
            _ => Err("this build has no such step".into()),
        };
        match outcome {
            Ok(()) => println!("{step}: ok"),
            Err(error) => println!("{step}: {error}"),
        }
    }
    Ok(())
}

fn client() -> Result<Redlock> {
    let urls = [env::var("URL")?];
    let mut builder = Redlock::builder().key_prefix("lock:");
    if let Ok(path) = env::var("CA_FILE") {
        builder = builder.tls_ca_file(path);
    }
    builder = match env::var("TOPOLOGY").as_deref() {
        Ok("sentinel") => builder.sentinel("rediss://mymaster", urls),
        Ok("cluster") => builder.cluster(urls, 3),
        _ => builder.masters(urls),
    };
    Ok(builder.build()?)
}

async fn lock(redlock: &Redlock) -> Result {
    let environment: Vec<_> = env::vars_os().collect();
    match redlock.lock("job").await {
        Ok(guard) => guard.release().await?,
        Err(error) if error.is_permanent() => return Err(format!("permanent: {error}").into()),
        Err(error) => return Err(error.into()),
    };
    assert!(env::vars_os().eq(environment), "a variable has changed");
    Ok(())
}

async fn connect(redlock: &Redlock) -> Result {
    while !redlock.masters().await.has_quorum() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}
