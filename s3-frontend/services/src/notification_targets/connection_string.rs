//! Converts a PostgreSQL connection string into the URL of a target. The connection string is either a URL or
//! has the form `host=db user=ann password='a b'`.
//!
//! What must hold: no error quotes any part of the connection string. After a typo, any part could be the
//! password.

use super::url::{UrlParts, decoded};
use buckets_s3_core::outgoing::escape;
use std::collections::BTreeMap;

/// The settings that become parameters of the URL.
const PARAMETERS: [&str; 3] = ["sslmode", "search_path", "application_name"];
const MALFORMED: &str = "it must be a URL that begins with postgres://, or settings such as host=db user=ann";
const UNKNOWN: &str = "it may set host, port, dbname, user, password, sslmode, search_path, application_name and connect_timeout; \
                       put a CA into certs/CAs";
/// Settings that are ignored, because they cannot change what is stored or who can read it. The names are
/// case-insensitive.
const WITHOUT_EFFECT: [&str; 9] = [
    "binary_parameters",
    "client_encoding",
    "datestyle",
    "disable_prepared_binary_result",
    "extra_float_digits",
    "fallback_application_name",
    "sslsni",
    "statement_timeout",
    "timezone",
];

type Settings = BTreeMap<String, String>;

/// Converts a connection string into a target URL. The caller adds the table name.
pub(super) fn to_url(text: &str) -> Result<String, &'static str> {
    let mut settings = parse(text)?;
    settings.retain(|name, _| !WITHOUT_EFFECT.contains(&name.to_ascii_lowercase().as_str()));
    // MinIO's driver passes `database` through to the server, which accepts it as the database name. So treat
    // it as an alias of `dbname`.
    if let Some(database) = settings.remove("database") {
        let dbname = settings.insert("dbname".to_owned(), database.clone());
        if dbname.is_some_and(|dbname| !dbname.is_empty() && dbname != database) {
            return Err("it names two databases");
        }
    }
    if settings.get("host").is_none_or(String::is_empty) {
        settings.insert("host".to_owned(), "localhost".to_owned());
    }
    url_of(settings)
}

fn parse(text: &str) -> Result<Settings, &'static str> {
    let is_url = text.starts_with("postgres://") || text.starts_with("postgresql://");
    if is_url { of_url(text) } else { of_words(text) }.ok_or(MALFORMED)
}

fn url_of(mut settings: Settings) -> Result<String, &'static str> {
    // `connect_timeout` is ignored, because all targets use the same timeout.
    settings.remove("connect_timeout");
    let mut take = |name: &str| settings.remove(name).filter(|value| !value.is_empty());
    let host = take("host").ok_or("it must name a host")?;
    let user = take("user").ok_or("it must name a user")?;
    let is_of_host = |letter: char| letter.is_ascii_alphanumeric() || "-_.:".contains(letter);
    if !host.chars().all(is_of_host) {
        return Err("its host must be one name or IP address");
    }
    let mut address = if host.contains(':') { format!("[{host}]") } else { host };
    if let Some(port) = take("port") {
        address += &format!(":{}", port.parse::<u16>().map_err(|_| "its port must be a number")?);
    }
    let password = escape(&take("password").unwrap_or_default());
    let database = escape(&take("dbname").unwrap_or_default());
    let parameters = PARAMETERS.map(|name| take(name).map(|value| format!("{name}={}", escape(&value))));
    if !settings.is_empty() {
        return Err(UNKNOWN);
    }
    let url = UrlParts {
        scheme: "postgres",
        user: &format!("{}:{password}", escape(&user)),
        host: &address,
        path: &format!("/{database}"),
        query: &Vec::from_iter(parameters.into_iter().flatten()).join("&"),
    };
    Ok(url.to_url())
}

fn of_url(text: &str) -> Option<Settings> {
    let url = UrlParts::parse(text);
    // `UrlParts` drops all parts but the scheme if the host is empty, so such a URL is rejected.
    if url.host.is_empty() {
        return None;
    }
    // Reject a password with an unencoded slash: part of it would be parsed, and displayed, as the database
    // name.
    if url.path.contains('@') || text.contains('#') {
        return None;
    }
    let (user, password) = url.user.split_once(':').unwrap_or((url.user, ""));
    let (host, port) = match url.host.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port),
        _ => (url.host, ""),
    };
    let parts = [
        ("host", host.trim_matches(['[', ']'])),
        ("port", port),
        ("user", user),
        ("password", password),
        ("dbname", url.path.trim_start_matches('/')),
    ];
    let mut settings = Settings::from_iter(parts.map(|(name, value)| (name.to_owned(), decoded(value))));
    for parameter in url.parameters() {
        let (name, value) = parameter.split_once('=')?;
        settings.insert(name.to_owned(), decoded(&value.replace('+', " ")));
    }
    Some(settings)
}

fn of_words(text: &str) -> Option<Settings> {
    let mut settings = Settings::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let (name, after) = rest.split_once('=')?;
        let (value, after) = first_value(after.trim_start())?;
        settings.insert(name.trim_end().to_owned(), value);
        rest = after.trim_start();
    }
    Some(settings)
}

/// Splits `text` into its leading value and the remainder. The value may be in single quotes, and a backslash
/// escapes the next character.
fn first_value(text: &str) -> Option<(String, &str)> {
    let is_quoted = text.starts_with('\'');
    let mut letters = text[usize::from(is_quoted)..].chars();
    let mut value = String::new();
    loop {
        match letters.next() {
            None if is_quoted => return None,
            None => break,
            Some('\'') if is_quoted => break,
            Some(letter) if letter.is_whitespace() && !is_quoted => break,
            Some('\\') => value.push(letters.next()?),
            Some(letter) => value.push(letter),
        }
    }
    Some((value, letters.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_become_the_same_url() {
        for (text, expected) in [
            ("host=db user=ann", "postgres://ann:@db/"),
            ("user=ann database=shop TimeZone=UTC", "postgres://ann:@localhost/shop"),
            ("postgres://ann@db?database=shop", "postgres://ann:@db/shop"),
            (
                r"host = ::1 port=5 user=a@b password='it\'s #1' dbname=a/b sslmode=disable connect_timeout=3",
                "postgres://a%40b:it%27s%20%231@[::1]:5/a%2Fb?sslmode=disable",
            ),
            (
                "postgresql://ann:a+b@[::1]/shop?search_path=a,b",
                "postgres://ann:a%2Bb@[::1]/shop?search_path=a%2Cb",
            ),
            ("postgres://db:5/shop?user=ann&password=secret", "postgres://ann:secret@db:5/shop"),
        ] {
            assert_eq!(to_url(text).as_deref(), Ok(expected));
            assert_eq!(to_url(expected).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn what_cannot_be_carried_out_is_refused() {
        for (text, expected) in [
            ("db", MALFORMED),
            ("host=db user=ann password='open", MALFORMED),
            ("postgres://ann:1/2@db/shop", MALFORMED),
            ("host=db user=ann sslrootcert=ca.pem", UNKNOWN),
            ("host=db user=ann password=two words sslmode=disable", UNKNOWN),
            ("host=db", "it must name a user"),
            ("host=db user=ann dbname=a database=b", "it names two databases"),
            ("host=/run/postgresql user=ann", "its host must be one name or IP address"),
            ("host=db user=ann port=5/6", "its port must be a number"),
        ] {
            assert_eq!(to_url(text), Err(expected), "{text}");
        }
    }
}
