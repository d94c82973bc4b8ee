//! Recognises what people paste from other clients and platforms in place of a URL.

use std::net::Ipv6Addr;

use ::redis::parse_redis_url;

/// The cause and the remedy for a text that was refused as a URL. The result never quotes the text,
/// which may contain a password.
pub(super) fn explain(text: &str) -> Option<&'static str> {
    if text.starts_with(['$', '%', '{', '<']) {
        return Some("it is a variable or placeholder that was not replaced; give its value");
    }
    if text.starts_with("redis-cli") || text.starts_with("valkey-cli") {
        return Some(
            "it is a command line; give only the URL: redis://:password@host:port, \
             or rediss:// for --tls",
        );
    }
    match text.split_once("://") {
        Some((scheme, rest)) => explain_with_scheme(scheme, rest),
        None if text.starts_with('/') => Some("it is a path; write a socket as unix:///path"),
        // `unix:/path` is a valid URL without `://`.
        None if text.contains("unix:") => None,
        None if text.contains(',') && text.contains('=') => Some(
            "it is a connection string of StackExchange.Redis; write redis://:password@host:port, \
             or rediss:// for ssl=True",
        ),
        None => Some("it has no scheme; write redis://host:port, or rediss://host:port for TLS"),
    }
}

fn explain_with_scheme(scheme: &str, rest: &str) -> Option<&'static str> {
    let is_known = |scheme| parse_redis_url(&format!("{scheme}://host")).is_some();
    let is_ipv6 = |host: &str| host.parse::<Ipv6Addr>().is_ok();
    let host = rest.rsplit('@').next()?.split('/').next()?;
    if scheme.contains("sentinel") || scheme.contains("cluster") {
        Some("use redis:// URLs in the setting `sentinel` or `cluster`")
    } else if scheme.contains(['=', ':']) {
        Some("there is other text before the scheme; give only the URL")
    } else if !is_known(scheme) {
        Some("the scheme is unknown; write redis://host:port, or rediss://host:port for TLS")
    } else if rest
        .split_once("://")
        .is_some_and(|(next, _)| is_known(next))
    {
        Some("it has two schemes; keep only one, which is rediss:// for TLS")
    } else if is_ipv6(host) || host.rsplit_once(':').is_some_and(|(ip, _)| is_ipv6(ip)) {
        Some("an IPv6 address needs brackets: redis://[::1]:6379")
    } else {
        None
    }
}
