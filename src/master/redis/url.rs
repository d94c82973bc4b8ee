use ::redis::{Client, IntoConnectionInfo, RedisError};
use thiserror::Error;

use super::route::Route;

impl Route {
    pub(crate) fn parse(url: &str) -> Result<Self, InvalidUrl> {
        let invalid = |reason: String| InvalidUrl {
            url: without_secrets(url),
            reason,
        };
        let speaks_tls = cfg!(any(feature = "tls-rustls", feature = "tls-native-tls"));
        let expected = match url.starts_with("rediss:") && !speaks_tls {
            true => "rediss:// needs the feature tls-rustls or tls-native-tls of this crate",
            false => "expected redis://[user][:password@]host[:port][/db]",
        };
        let info = url
            .into_connection_info()
            .map_err(|error| invalid(format!("{}; {expected}", without_detail(&error))))?;
        if !info.addr().is_supported() {
            return Err(invalid("this kind of address is not supported here".into()));
        }
        let client = Client::open(info).map_err(|error| invalid(error.to_string()))?;
        Ok(Self::new(client))
    }
}

/// What is wrong in general: the detail may repeat a part of the URL.
fn without_detail(error: &RedisError) -> String {
    let text = error.to_string();
    text.split(" - ").next().unwrap_or_default().to_owned()
}

/// A master's URL can't be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("the master {url:?} can't be used: {reason}")]
#[non_exhaustive]
pub struct InvalidUrl {
    /// The URL's scheme, host and port, as far as they are surely that; the rest may be
    /// a password.
    pub url: String,
    /// What is wrong with it.
    pub reason: String,
}

/// What separates a host from options, in URLs and in the connection strings of others.
const SEPARATORS: [char; 6] = ['/', '?', '#', ',', ';', ' '];

/// The scheme, host and port of a URL that may be broken, and `…` for the rest, of which
/// any part may be a secret.
fn without_secrets(url: &str) -> String {
    let (scheme, rest) = match url.split_once("://") {
        Some((scheme, _)) if scheme.chars().all(|c| c.is_ascii_alphabetic() || c == '+') => {
            url.split_at(scheme.len() + "://".len())
        }
        _ => ("", url),
    };
    let host = match rest.rsplit_once('@') {
        None => rest,
        Some((login, host)) if !scheme.is_empty() && login.chars().all(is_of_login) => host,
        // The `@` may be in a password that comes after the host.
        Some(_) => "",
    };
    let shown = host_and_port(host);
    let rest = if shown.len() < rest.len() { "…" } else { "" };
    format!("{scheme}{shown}{rest}")
}

/// What a login has for sure. The rest may separate a host from options, of which one is a password with an `@`.
fn is_of_login(character: char) -> bool {
    character.is_ascii_alphanumeric() || "-._~%!$*+:".contains(character)
}

/// The host that the text begins with, and its port if nothing else can be meant.
fn host_and_port(text: &str) -> &str {
    let is_of_host = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    let host = text.find(|c| !is_of_host(c)).unwrap_or(text.len());
    let rest = text[host..].split(SEPARATORS).next().unwrap_or_default();
    match rest.strip_prefix(':') {
        Some(port) if port.len() <= 5 && port.bytes().all(|byte| byte.is_ascii_digit()) => {
            &text[..host + rest.len()]
        }
        _ => &text[..host],
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn broken_urls_can_be_recognised() {
        for (url, shown) in [
            ("redis://u:p@host:99999", "redis://host:99999…"),
            (
                "rediss://:a@cache.example.net:port",
                "rediss://cache.example.net…",
            ),
            ("redis://host:6379&password=a@S3CRET:x", "redis://…"),
            ("redis://host]a@S3CRET", "redis://…"),
            ("redis://host\ta@S3CRET", "redis://…"),
            ("http://host:1/x", "http://host:1…"),
            (
                "cache.example.net:6380,password=x,ssl=True",
                "cache.example.net:6380…",
            ),
            ("host", "host"),
            ("redis://", "redis://"),
            ("", ""),
        ] {
            assert_eq!(without_secrets(url), shown);
        }
    }

    #[test]
    fn a_login_is_not_shown() {
        for login in [
            "u:S", ":S", "S", ":S@", ":S@S", ":S/S", "S/S", "S,S", ":12345/S", "S:S",
        ] {
            for scheme in ["redis://", "redis+unix://", ""] {
                let shown = without_secrets(&format!("{scheme}{login}@host:port"));
                assert!(!shown.contains(['S', '1']), "{login} is shown as {shown}");
            }
        }
    }

    proptest! {
        /// Hosts have small letters here, secrets large ones.
        #[test]
        fn nothing_after_the_host_is_shown(
            scheme in "(rediss?://)?",
            login in "(u:p@)?",
            host in r"[a-z0-9]{1,8}(\.[a-z]{1,8}){0,2}(:[0-9]{1,5})?",
            between in r"[,;/?# ](password=|pass:|[a-z]{0,5}[=:/@,])?",
            secret in r"[A-Z@:/?#,; =.%]{0,12}[A-Z][A-Z0-9@:/?#,; =.%]{0,12}",
        ) {
            let url = format!("{scheme}{login}{host}{between}{secret}");
            let shown = without_secrets(&url);
            prop_assert!(!shown.contains(|c: char| c.is_uppercase()), "{url} is shown as {shown}");
        }

        /// A password in the place of the port.
        #[test]
        fn nothing_but_a_port_is_shown_as_one(
            scheme in "(rediss?://)?",
            secret in r"[A-Z0-9=.%]{0,12}[A-Z][A-Z0-9/?,; =.%]{0,12}",
        ) {
            let shown = without_secrets(&format!("{scheme}host:{secret}"));
            prop_assert!(!shown.contains(|c: char| c.is_uppercase()), "{shown}");
        }
    }
}
