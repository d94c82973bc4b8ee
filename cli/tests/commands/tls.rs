//! A private CA, a client certificate and `#insecure`.

use crate::shell::Host;
use crate::support::fleet::Fleet;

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
