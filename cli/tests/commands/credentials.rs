//! Passwords, password files and certificates.

use crate::shell::Host;
use crate::support::fleet::Fleet;

#[tokio::test]
async fn a_password_file_is_named_by_flag_variable_or_config_file() {
    let fleet = Fleet::start_with(1, &["--requirepass", "hunter2"]).await;
    let host = Host::new(&[format!("redis://{}", fleet[0].addr())]);
    std::fs::create_dir(host.path("etc")).unwrap();
    host.write("etc/secret", "hunter2\n");
    host.write(
        "etc/config.toml",
        host.read("config.toml") + "password-file = 'secret'",
    );
    for command in [
        "redquorum --password-file etc/secret",
        "REDQUORUM_PASSWORD_FILE=etc/secret redquorum",
        "redquorum -c etc/config.toml",
    ] {
        host.run(&format!("{command} -v run a -- true"))
            .await
            .gave(0, "")
            .without("hunter");
    }
    for flag in ["--password-file", "--sentinel-password-file"] {
        host.run(&format!(
            "redquorum -c etc/config.toml {flag} missing status"
        ))
        .await
        .gave(65, "missing");
    }
    let without_colon = format!("redquorum -v status -m redis://hunter@{}", fleet[0].addr());
    host.run(&without_colon)
        .await
        .gave(69, "password")
        .without("hunter");
}

#[cfg(feature = "tls")]
#[tokio::test]
async fn a_private_ca_and_a_client_certificate_are_used() {
    let authority = crate::support::authority::Authority::new();
    let files = [
        authority.certificate("authority"),
        authority.certificate("here"),
        authority.key("here"),
    ];
    let [ca, cert, key] = files.each_ref().map(|file| file.to_str().unwrap());
    let port = crate::support::port::free_port().to_string();
    let _fleet = Fleet::start_with(
        1,
        &[
            "--tls-port",
            &port,
            "--tls-ca-cert-file",
            ca,
            "--tls-cert-file",
            cert,
            "--tls-key-file",
            key,
        ],
    )
    .await;
    let host = Host::new(&[format!("rediss://127.0.0.1:{port}")]);
    let [ca_word, cert_word, key_word] = files.each_ref().map(crate::shell::quoted);
    let trusting = format!("redquorum --tls-ca-file {ca_word}");
    host.run(&format!("{trusting} status")).await.gave(69, "");
    host.run(&format!("{trusting} --tls-cert-file {cert_word} status"))
        .await
        .gave(65, "PRIVATE KEY");
    host.run(&format!(
        "{trusting} --tls-cert-file {cert_word} --tls-key-file {key_word} run a -- true"
    ))
    .await
    .gave(0, "");
    host.write("both.pem", host.read(cert) + &host.read(key));
    host.write(
        "config.toml",
        host.read("config.toml") + &format!("tls-ca-file = {ca:?}\ntls-cert-file = 'both.pem'"),
    );
    host.run("redquorum run a -- true").await.gave(0, "");
    let insecure = format!("redquorum status -m 'rediss://127.0.0.1:{port}#insecure'");
    host.run(&insecure).await.gave(0, "can pose as the server");
    let strict = host.run(&format!("{insecure} --strict")).await;
    strict.gave(78, "--accept-risk insecure)");
}

#[tokio::test]
async fn a_wrong_password_is_named_as_the_fault() {
    let fleet = Fleet::start_with(1, &["--requirepass", "right"]).await;
    let host = Host::new(&[format!("redis://:hunter2@{}", fleet[0].addr())]);
    for (command, status) in [
        ("who a", 0),
        ("who a --json", 0),
        ("list", 69),
        ("unlock a -y", 69),
        ("status -v", 69),
    ] {
        host.run(&format!("redquorum {command}"))
            .await
            .gave(status, "WRONGPASS")
            .without("hunter2");
    }
}
