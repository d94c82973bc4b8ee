//! Certificates for one test.

use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::port::free_port;
use crate::server::Server;

/// The parts of the certificates that say what they are for.
const CONFIG: &str = "\
[req]
distinguished_name = name
[name]
[authority]
basicConstraints = critical, CA:TRUE
[here]
basicConstraints = critical, CA:FALSE
subjectAltName = IP:127.0.0.1
[localhost]
basicConstraints = critical, CA:FALSE
subjectAltName = DNS:localhost
[elsewhere]
basicConstraints = critical, CA:FALSE
subjectAltName = DNS:elsewhere.example
";

/// An authority that nobody trusts by default, and its certificates, as PEM files.
pub struct Authority {
    dir: TempDir,
}

impl Authority {
    /// A new one, with a certificate `here` for 127.0.0.1, and one each for the names `localhost`
    /// and `elsewhere`.
    pub fn new() -> Self {
        Self::with_keys(&["ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"])
    }

    /// Like [`new`](Self::new), with these arguments after `openssl req -newkey`.
    pub fn with_keys(kind: &[&str]) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join("config"), CONFIG).expect("a file");
        let authority = Self { dir };
        authority.sign("authority", kind, &[]);
        for name in ["here", "localhost", "elsewhere"] {
            authority.sign(
                name,
                kind,
                &["-CA", "authority.pem", "-CAkey", "authority.key"],
            );
        }
        authority
    }

    /// The file of a certificate: the authority's own is `authority`.
    pub fn certificate(&self, name: &str) -> PathBuf {
        self.path(&format!("{name}.pem"))
    }

    /// The file of its key.
    pub fn key(&self, name: &str) -> PathBuf {
        self.path(&format!("{name}.key"))
    }

    /// Has the server listen with TLS too, under this certificate; returns the URL.
    pub async fn serve(&self, server: &Server, name: &str, options: &[&str]) -> String {
        let text = |path: &Path| path.to_str().expect("a path in UTF-8").to_owned();
        loop {
            let port = free_port();
            let mut set = redis::cmd("CONFIG");
            set.arg("SET").arg(options);
            set.arg("tls-cert-file").arg(text(&self.certificate(name)));
            set.arg("tls-key-file").arg(text(&self.key(name)));
            set.arg("tls-ca-cert-file")
                .arg(text(&self.certificate("authority")));
            set.arg("tls-port").arg(port);
            let set: redis::RedisResult<()> = set.query_async(&mut server.connection().await).await;
            match set {
                Ok(()) => return format!("rediss://127.0.0.1:{port}"),
                Err(error) if error.to_string().contains("Unable to listen") => {}
                Err(error) => panic!("redis-server with TLS is needed: {error}"),
            }
        }
    }

    fn path(&self, file: &str) -> PathBuf {
        self.dir.path().join(file)
    }

    fn sign(&self, name: &str, kind: &[&str], by: &[&str]) {
        let certificate = self.certificate(name);
        let key = self.key(name);
        let made = Command::new("openssl")
            .current_dir(Path::new(self.dir.path()))
            .args(["req", "-x509", "-config", "config", "-extensions", name])
            .arg("-newkey")
            .args(kind)
            .args(["-nodes", "-days", "2", "-subj"])
            .arg(format!("/CN=redquorum test {name}"))
            .args(by)
            .arg("-out")
            .arg(certificate)
            .arg("-keyout")
            .arg(key)
            .output()
            .expect("openssl starts (scripts/need openssl installs it)");
        let said = String::from_utf8_lossy(&made.stderr);
        assert!(made.status.success(), "openssl: {said}");
    }
}
