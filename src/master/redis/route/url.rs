//! Parses URLs and lists of URLs, and refuses those that the redis crate would silently misread.

use ::redis::{
    Client, ConnectionAddr, ConnectionInfo, IntoConnectionInfo, RedisError, parse_redis_url,
};
use thiserror::Error;

use crate::master::redis::route::Route;
use crate::master::redis::route::endpoint::display_address;
use crate::runtime::flush;
use crate::runtime::log::{self, log, text};

/// The maximum length of a URL in bytes. It leaves room for a signed token as the password.
const LONGEST_URL: usize = 64 * 1024;

/// The most characters of a URL that an error quotes. A host name has at most 253.
const LONGEST_QUOTE: usize = 280;

impl Route {
    /// Parses a URL, and warns of its unknown parameters.
    pub(crate) fn parse(url: &str) -> Result<Self, InvalidUrl> {
        let (route, unknown_parameters) = Self::read(url)?;
        for parameter in unknown_parameters {
            // The command-line tool's log filter selects this warning by its target.
            log!(
                WARN,
                target: "redquorum::master::redis::url",
                master = text(display_address(route.endpoint.info.addr())),
                parameter = parameter,
                "ignoring an unknown URL parameter"
            );
            // Flush the log, because the program may fork next, and the log's thread must not hold
            // a mutex of the subscriber during the fork.
            flush::block_until(log::flush());
        }
        Ok(route)
    }

    /// Fails if [`parse`](Self::parse) would, but logs nothing.
    pub(crate) fn check(url: &str) -> Result<(), InvalidUrl> {
        Self::read(url).map(drop)
    }

    /// The route, and the names of the URL's unknown parameters.
    fn read(url: &str) -> Result<(Self, Vec<String>), InvalidUrl> {
        let url = url.trim();
        if url.len() > LONGEST_URL {
            let length = url.len();
            let reason = format!(
                "the URL has {length} bytes, and may have {LONGEST_URL}; give only the URL, and put a long password into a file"
            );
            return Err(InvalidUrl::new(url, reason));
        }
        let (client, unknown_parameters) =
            open_client(url).map_err(|reason| InvalidUrl::new(url, reason))?;
        let restart_quarantine =
            quarantine_parameter(url).map_err(|reason| InvalidUrl::new(url, reason.into()))?;
        let route = Self {
            restart_quarantine,
            ..Self::new(client)
        };
        Ok((route, unknown_parameters))
    }

    /// Splits each text into URLs, at commas, semicolons or white space.
    pub(crate) fn split<U: AsRef<str>>(lists: impl IntoIterator<Item = U>) -> Vec<String> {
        lists
            .into_iter()
            .flat_map(|list| split_list(list.as_ref()))
            .collect()
    }
}

/// Splits a list of URLs. A separator counts only before a scheme or at the end, because a password
/// may contain one. A gap, as in `$A,$B,$C` with `B` unset, gives an empty URL, which is refused:
/// with a master missing, quorums may not overlap.
fn split_list(list: &str) -> Vec<String> {
    let is_separator = |c: char| c == ',' || c == ';' || c.is_whitespace();
    let list = list.trim();
    let ends = list
        .match_indices(":/")
        .filter(|(at, _)| list[*at..].starts_with("://") || list[..*at].ends_with("unix"))
        .map(|(at, _)| list[..at].trim_end_matches(is_scheme_char))
        .filter(|before| before.ends_with(is_separator))
        .map(str::len);
    let mut urls = Vec::new();
    let mut start = 0;
    for end in ends.chain([list.len()]) {
        let entry = &list[start..end];
        let may_end_in_password = end == list.len()
            && entry
                .rsplit(['?', '&'])
                .next()
                .is_some_and(|last| last.starts_with("pass="));
        let url = if may_end_in_password {
            entry
        } else {
            entry.trim_end_matches(is_separator)
        };
        urls.push(url.to_owned());
        if entry[url.len()..].matches([',', ';']).count() > 1 {
            urls.push(String::new());
        }
        start = end;
    }
    urls
}

fn is_scheme_char(character: char) -> bool {
    character.is_ascii_alphabetic() || character == '+'
}

/// Validates the URL. Returns a client, and the names of the unknown parameters. The error never
/// quotes the URL, which may hold a password.
fn open_client(url: &str) -> Result<(Client, Vec<String>), String> {
    if url.is_empty() {
        return Err("the URL is empty; look for an unset variable or a doubled comma".into());
    }
    check_text(url)?;
    let unreadable = |error| format!("{}; {}", without_detail(&error), example(url));
    let info = url.into_connection_info().map_err(unreadable)?;
    if !info.addr().is_supported() {
        return Err("this kind of address is not supported here".into());
    }
    if info.redis_settings().db() < 0 {
        return Err("the database number is negative".into());
    }
    let parsed = parse_redis_url(url).ok_or(example(url))?;
    let mut unknown_parameters = Vec::new();
    for (name, value) in parsed.query_pairs() {
        if !check_parameter(&info, &name, &value)? {
            let is_name = name
                .chars()
                .all(|c| c.is_ascii_alphabetic() || "-_".contains(c));
            let parameter = if is_name && value.contains(|c| c != '=') {
                &*name
            } else {
                "…"
            };
            unknown_parameters.push(parameter.to_owned());
        }
    }
    Ok((Client::open(info).map_err(unreadable)?, unknown_parameters))
}

/// The value of `?restart_quarantine=`, the only setting that a URL can have.
fn quarantine_parameter(url: &str) -> Result<Option<bool>, &'static str> {
    let parsed = parse_redis_url(url).ok_or(example(url))?;
    let mut setting = None;
    for (_, value) in parsed.query_pairs().filter(|(name, _)| is_quarantine(name)) {
        let Ok(is_on) = value.to_ascii_lowercase().parse::<bool>() else {
            return Err(
                "`restart_quarantine` is neither true nor false; in a test, write ?restart_quarantine=false",
            );
        };
        if setting.replace(is_on) == Some(!is_on) {
            return Err("`restart_quarantine` is both true and false; give it once");
        }
    }
    Ok(setting)
}

/// Accepts both spellings of the config file.
fn is_quarantine(parameter: &str) -> bool {
    parameter
        .replace('-', "_")
        .eq_ignore_ascii_case("restart_quarantine")
}

/// The remedy for a malformed URL. Users copy the example, so it must keep TLS.
fn example(url: &str) -> &'static str {
    let url = url.to_ascii_lowercase();
    if url.starts_with("rediss") || url.starts_with("valkeys") {
        "write only the URL, as in rediss://:password@host:6379"
    } else {
        "write only the URL, as in redis://:password@host:6379, or rediss:// for TLS"
    }
}

/// Finds the mistakes that the parser would accept, so that part of a password could become the
/// host, and be shown in errors. The parser also names the wrong crate's features for TLS.
fn check_text(url: &str) -> Result<(), String> {
    let Some((scheme, rest)) = url.split_once("://") else {
        return Ok(());
    };
    let speaks_tls = cfg!(any(
        feature = "tls-rustls-no-provider",
        feature = "tls-native-tls"
    ));
    match &*scheme.to_ascii_lowercase() {
        "rediss" | "valkeys" if !speaks_tls => {
            return Err(
                "rediss:// needs a feature of redquorum: tls-rustls-no-provider if the program \
                 already uses rustls, or else tls-rustls or tls-native-tls"
                    .into(),
            );
        }
        "redis" | "rediss" | "valkey" | "valkeys" => {}
        _ => return Ok(()),
    }
    let (authority, tail) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let host = authority.rsplit('@').next().unwrap_or(authority);
    if tail.contains('@') {
        Err(
            "there is an @ after a /, ? or #; percent-encode these in the user name, password and parameters \
             (%40, %2F, %3F, %23)".into(),
        )
    } else if !host.chars().all(|c| is_host_char(c) || ":[]".contains(c)) {
        Err(format!(
            "the host has a character that is not allowed in host names; give each master its own \
             URL with one host, without variables or quotes, and {}",
            example(url)
        ))
    } else {
        Ok(())
    }
}

/// Rejects a parameter that other clients obey but the redis crate ignores, unless the value agrees
/// with the rest of the URL. Returns whether the parameter is known.
fn check_parameter(info: &ConnectionInfo, name: &str, value: &str) -> Result<bool, String> {
    let settings = info.redis_settings();
    let is_socket = matches!(info.addr(), ConnectionAddr::Unix(_));
    let is_tls = matches!(info.addr(), ConnectionAddr::TcpTls { .. });
    let is_off = ["false", "0", "no", "off"].contains(&&*value.to_ascii_lowercase());
    // Users copy the examples, so those must keep TLS.
    let scheme = if is_tls { "rediss" } else { "redis" };
    let login = if is_socket {
        "write the credentials as ?user=name&pass=password".to_owned()
    } else {
        format!("credentials go before the host: {scheme}://user:password@host")
    };
    let (agrees, remedy) = match &*name.to_ascii_lowercase() {
        "protocol" => return Ok(true),
        name if is_quarantine(name) => return Ok(true),
        "db" | "database" => {
            let number = value
                .parse::<u8>()
                .map_or("N".into(), |number| number.to_string());
            let remedy = if is_socket {
                format!("write the database once, as ?db={number}")
            } else {
                format!("the database goes in the path: {scheme}://host/{number}")
            };
            (value.parse() == Ok(settings.db()), remedy)
        }
        "ssl" | "tls" | "use_ssl" | "usessl" | "secure" => {
            (is_tls || is_off, "for TLS, write rediss://host".into())
        }
        "password" | "pass" | "pwd" | "auth" => {
            (settings.password().unwrap_or_default() == value, login)
        }
        "user" | "username" => (settings.username().unwrap_or("default") == value, login),
        "addr" | "host" | "port" => (
            false,
            format!("give each master its own URL: {scheme}://host:port"),
        ),
        _ => return Ok(false),
    };
    if agrees {
        Ok(true)
    } else {
        Err(format!("the parameter `{name}` is not supported; {remedy}"))
    }
}

/// The error without its detail, which may quote part of the URL.
fn without_detail(error: &RedisError) -> String {
    let text = error.to_string();
    text.split(" - ").next().unwrap_or_default().to_owned()
}

/// A master's URL can't be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("the master {url:?} can't be used: {reason}")]
#[non_exhaustive]
pub struct InvalidUrl {
    /// The URL's scheme, host and port, as far as they can be identified with certainty. The rest
    /// may be a password.
    pub url: String,
    /// What is wrong with the URL.
    pub reason: String,
}

impl InvalidUrl {
    pub(crate) fn new(url: &str, reason: String) -> Self {
        Self {
            url: without_secrets(url),
            reason,
        }
    }
}

/// The characters that end a host, in URLs and in the connection strings of other Redis clients.
const SEPARATORS: [char; 6] = ['/', '?', '#', ',', ';', ' '];

/// The scheme, host and port of a URL that may be broken. `…` replaces the possibly secret rest.
fn without_secrets(url: &str) -> String {
    let (scheme, rest) = match url.split_once("://") {
        Some((scheme, _)) if scheme.chars().all(is_scheme_char) => {
            url.split_at(scheme.len() + "://".len())
        }
        _ => ("", url),
    };
    let host = match rest.rsplit_once('@') {
        None => rest,
        Some((login, host)) if !scheme.is_empty() && login.chars().all(is_login_char) => host,
        // The `@` may be in a password that comes after the host.
        Some(_) => "",
    };
    let shown = host_and_port(host);
    // Both parts are ASCII, so the cut can't split a character.
    let mut quote = format!("{scheme}{shown}");
    quote.truncate(LONGEST_QUOTE);
    if quote.len() < scheme.len() + rest.len() {
        quote.push('…');
    }
    quote
}

/// Whether the character surely belongs to a login. After any other character, an `@` may be part
/// of an option that follows the host, such as a password.
fn is_login_char(character: char) -> bool {
    character.is_ascii_alphanumeric() || "-._~%!$*+:".contains(character)
}

fn is_host_char(character: char) -> bool {
    character.is_ascii_alphanumeric() || "-._".contains(character)
}

/// The leading host, and its port if that is unambiguous.
fn host_and_port(text: &str) -> &str {
    let host = text.find(|c| !is_host_char(c)).unwrap_or(text.len());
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
        /// Hosts are lower case in this test, and secrets upper case.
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
