//! Static website hosting: which page is served for a path, and which paths are redirected.
//! <https://docs.aws.amazon.com/AmazonS3/latest/userguide/WebsiteHosting.html>

use crate::protocol::http::target::{Slash, encode_into};
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::names::host_name;
use crate::protocol::s3::xml::reader::{self, MalformedXml};
use crate::protocol::s3::xml::writer::XmlWriter;
use serde::{Deserialize, Serialize};

const RULES_MAX: usize = 50;
const REDIRECT_STATUSES: [u16; 5] = [301, 302, 303, 307, 308];

/// The website configuration of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Website {
    /// If set, every request is redirected to this destination.
    redirect_all: Option<Redirect>,
    /// The name of each folder's index document, such as `index.html`.
    pub(crate) index: String,
    pub(crate) error_page: Option<String>,
    rules: Vec<RoutingRule>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct RoutingRule {
    prefix: Option<String>,
    /// If set, the rule applies only when the response would have this HTTP status.
    status: Option<u16>,
    redirect: Redirect,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Redirect {
    protocol: Option<String>,
    host: Option<String>,
    /// Replaces the part of the path that matched the rule's prefix.
    prefix: Option<String>,
    /// Replaces the whole path.
    key: Option<String>,
    status: Option<u16>,
}

/// A redirect response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Redirection {
    pub(crate) status: u16,
    pub(crate) location: String,
}

impl Website {
    /// Returns the redirect for `path`, if any. `status` is the HTTP error status that the response would
    /// otherwise have, or `None` before the object has been looked up. `host` is the host that the client
    /// requested. `query` is the raw query string, without the `?`.
    pub(crate) fn redirection(
        &self,
        host: &str,
        path: &str,
        query: &str,
        status: Option<u16>,
    ) -> Option<Redirection> {
        if let Some(redirect) = &self.redirect_all {
            return Some(redirect.apply(host, path, query, ""));
        }
        let applies = |rule: &&RoutingRule| {
            rule.status == status && rule.prefix.as_ref().is_none_or(|prefix| path.starts_with(prefix))
        };
        let rule = self.rules.iter().find(applies)?;
        Some(rule.redirect.apply(host, path, query, rule.prefix.as_deref().unwrap_or_default()))
    }

    /// Parses the body of PutBucketWebsite.
    pub(crate) fn from_xml(document: &[u8]) -> S3Result<Website> {
        let mut website = Website::default();
        let mut index = None;
        let mut rule = RoutingRule::default();
        let mut redirect = Redirect::default();
        reader::read(document, |path, text| {
            let Some(path) = path.strip_prefix("WebsiteConfiguration") else { return Err(MalformedXml) };
            let number = || text.trim().parse().map(Some).map_err(|_| MalformedXml);
            let name = || Some(text.trim().to_owned());
            if let Some(field) = path.strip_prefix("/RoutingRules/RoutingRule") {
                match field {
                    "" => website.rules.push(std::mem::take(&mut rule)),
                    "/Condition" => {}
                    "/Condition/KeyPrefixEquals" => rule.prefix = Some(text.to_owned()),
                    "/Condition/HttpErrorCodeReturnedEquals" => rule.status = number()?,
                    "/Redirect" => rule.redirect = std::mem::take(&mut redirect),
                    "/Redirect/Protocol" => redirect.protocol = name(),
                    "/Redirect/HostName" => redirect.host = name(),
                    "/Redirect/ReplaceKeyPrefixWith" => redirect.prefix = Some(text.to_owned()),
                    "/Redirect/ReplaceKeyWith" => redirect.key = Some(text.to_owned()),
                    "/Redirect/HttpRedirectCode" => redirect.status = number()?,
                    _ => return Err(MalformedXml),
                }
                return Ok(());
            }
            match path {
                "" | "/IndexDocument" | "/ErrorDocument" | "/RoutingRules" => {}
                "/IndexDocument/Suffix" => index = name(),
                "/ErrorDocument/Key" => website.error_page = Some(text.to_owned()),
                "/RedirectAllRequestsTo" => website.redirect_all = Some(std::mem::take(&mut redirect)),
                "/RedirectAllRequestsTo/HostName" => redirect.host = name(),
                "/RedirectAllRequestsTo/Protocol" => redirect.protocol = name(),
                _ => return Err(MalformedXml),
            }
            Ok(())
        })?;
        website.index = index.unwrap_or_default();
        website.check()?;
        Ok(website)
    }

    fn check(&self) -> S3Result<()> {
        let invalid = |message: String| Err(Code::InvalidRequest.with_message(message));
        match &self.redirect_all {
            Some(redirect) if redirect.host.as_ref().is_none_or(String::is_empty) => {
                return Err(S3Error::malformed_xml("RedirectAllRequestsTo needs a HostName"));
            }
            Some(redirect)
                if !self.index.is_empty() || self.error_page.is_some() || !self.rules.is_empty() =>
            {
                let message = "RedirectAllRequestsTo cannot be combined with other settings.";
                let host = redirect.host.as_deref().unwrap_or_default();
                return Err(S3Error::invalid_argument(message, "RedirectAllRequestsTo", host));
            }
            None if self.index.is_empty() || self.index.contains('/') => {
                let message = "The IndexDocument Suffix is not well formed";
                return Err(S3Error::invalid_argument(message, "IndexDocument", &self.index));
            }
            _ => {}
        }
        if self.rules.len() > RULES_MAX {
            return invalid(format!("A website can have at most {RULES_MAX} routing rules."));
        }
        if self.rules.iter().any(|rule| rule.redirect == Redirect::default()) {
            return Err(S3Error::malformed_xml("each RoutingRule needs a Redirect"));
        }
        if let Some(status) =
            self.rules.iter().filter_map(|rule| rule.status).find(|status| !(400..600).contains(status))
        {
            return invalid(format!(
                "The provided HTTP error code ({status}) is not valid. Valid codes are 4XX or 5XX."
            ));
        }
        for redirect in self.rules.iter().map(|rule| &rule.redirect).chain(&self.redirect_all) {
            if redirect
                .protocol
                .as_ref()
                .is_some_and(|protocol| !["http", "https"].contains(&protocol.as_str()))
            {
                return invalid("Invalid protocol, protocol can be http or https.".to_owned());
            }
            if redirect.prefix.is_some() && redirect.key.is_some() {
                return invalid(
                    "You can only define ReplaceKeyPrefix or ReplaceKey but not both.".to_owned(),
                );
            }
            if let Some(status) = redirect.status.filter(|status| !REDIRECT_STATUSES.contains(status)) {
                return invalid(format!(
                    "The provided HTTP redirect code ({status}) is not valid. Valid codes are 301, 302, 303, 307 and 308."
                ));
            }
        }
        Ok(())
    }

    /// Builds the response body of GetBucketWebsite.
    pub(crate) fn to_xml(&self) -> XmlWriter {
        let mut xml = XmlWriter::with_root("WebsiteConfiguration");
        if let Some(redirect) = &self.redirect_all {
            redirect.write("RedirectAllRequestsTo", &mut xml);
        }
        for (element, name, value) in [
            ("IndexDocument", "Suffix", Some(&self.index)),
            ("ErrorDocument", "Key", self.error_page.as_ref()),
        ] {
            if let Some(value) = value.filter(|value| !value.is_empty()) {
                xml.open(element);
                xml.text(name, value);
                xml.close(element);
            }
        }
        if !self.rules.is_empty() {
            xml.open("RoutingRules");
            for rule in &self.rules {
                xml.open("RoutingRule");
                if rule.prefix.is_some() || rule.status.is_some() {
                    xml.open("Condition");
                    rule.prefix.iter().for_each(|prefix| xml.text("KeyPrefixEquals", prefix));
                    rule.status
                        .iter()
                        .for_each(|status| xml.number("HttpErrorCodeReturnedEquals", (*status).into()));
                    xml.close("Condition");
                }
                rule.redirect.write("Redirect", &mut xml);
                xml.close("RoutingRule");
            }
            xml.close("RoutingRules");
        }
        xml
    }
}

impl Redirect {
    /// Builds the redirect for a request. `prefix` is the start of `path` that the routing rule matched.
    fn apply(&self, asked_host: &str, path: &str, query: &str, prefix: &str) -> Redirection {
        let mut path = match (&self.key, &self.prefix) {
            (Some(key), _) => location(key, ""),
            (None, Some(new)) => location(new, path.strip_prefix(prefix).unwrap_or(path)),
            (None, None) => location("", path),
        };
        if self.key.is_none() && !query.is_empty() {
            path.push(if path.contains('?') { '&' } else { '?' });
            path.push_str(query);
        }
        // A redirect to HTTPS drops the port from the requested host, because that port serves plain HTTP.
        let asked_host =
            if self.protocol.as_deref() == Some("https") { host_name(asked_host) } else { asked_host };
        let location = match (&self.protocol, &self.host) {
            (Some(protocol), host) => format!("{protocol}://{}{path}", host.as_deref().unwrap_or(asked_host)),
            // A protocol-relative URL lets the client keep its protocol, which this node does not know if it
            // is behind a proxy.
            (None, Some(host)) => format!("//{host}{path}"),
            (None, None) => path,
        };
        Redirection { status: self.status.unwrap_or(301), location }
    }

    fn write(&self, element: &str, xml: &mut XmlWriter) {
        xml.open(element);
        for (name, value) in [
            ("Protocol", &self.protocol),
            ("HostName", &self.host),
            ("ReplaceKeyPrefixWith", &self.prefix),
            ("ReplaceKeyWith", &self.key),
        ] {
            value.iter().for_each(|value| xml.text(name, value));
        }
        self.status.iter().for_each(|status| xml.number("HttpRedirectCode", (*status).into()));
        xml.close(element);
    }
}

/// Builds a redirect path on the same host by joining `start` and `end`. `start` comes from the configuration
/// and may contain `?` and `#`. `end` comes from a request, so this function percent-encodes it.
pub(crate) fn location(start: &str, end: &str) -> String {
    let mut path = Vec::new();
    for character in start.chars() {
        if character.is_ascii_graphic() {
            path.push(character as u8)
        } else {
            encode_into(character.encode_utf8(&mut [0; 4]), Slash::Keep, &mut path)
        }
    }
    encode_into(end, Slash::Keep, &mut path);
    // Encode a second leading slash, because browsers interpret `//name` as another host.
    let first = if path.starts_with(b"/") { "/%2F" } else { "/" };
    let rest = path.strip_prefix(b"/").unwrap_or(&path);
    format!("{first}{}", String::from_utf8_lossy(rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(inner: &str) -> Result<Website, Code> {
        let text = format!("<WebsiteConfiguration xmlns='x'>{inner}</WebsiteConfiguration>");
        Website::from_xml(text.as_bytes()).map_err(|error| error.code)
    }

    const INDEX: &str = "<IndexDocument><Suffix>index.html</Suffix></IndexDocument>";

    fn rules(rules: &[&str]) -> String {
        let rules: String = rules.iter().map(|rule| format!("<RoutingRule>{rule}</RoutingRule>")).collect();
        format!(
            "{INDEX}<ErrorDocument><Key>error.html</Key></ErrorDocument><RoutingRules>{rules}</RoutingRules>"
        )
    }

    #[test]
    fn rules_redirect_by_prefix_and_by_error() {
        let website = read(&rules(&[
            "<Condition><KeyPrefixEquals>docs/</KeyPrefixEquals></Condition>\
             <Redirect><ReplaceKeyPrefixWith></ReplaceKeyPrefixWith><HttpRedirectCode>302</HttpRedirectCode></Redirect>",
            "<Condition><HttpErrorCodeReturnedEquals>404</HttpErrorCodeReturnedEquals></Condition>\
             <Redirect><HostName>old.org</HostName><ReplaceKeyPrefixWith>#!/</ReplaceKeyPrefixWith></Redirect>",
            "<Condition><KeyPrefixEquals>secure</KeyPrefixEquals></Condition>\
             <Redirect><Protocol>https</Protocol><ReplaceKeyWith>a b</ReplaceKeyWith></Redirect>",
        ]))
        .unwrap();
        for (path, status, expected) in [
            ("docs/a/b", None, Some((302, "/a/b"))),
            // Never another host.
            ("docs//evil.org/", None, Some((302, "/%2Fevil.org/"))),
            ("photos/a", None, None),
            ("photos/a", Some(404), Some((301, "//old.org/#!/photos/a"))),
            ("photos/a", Some(403), None),
            ("secure", None, Some((301, "https://asked/a%20b"))),
        ] {
            let found = website.redirection("asked:9080", path, "", status);
            let expected =
                expected.map(|(status, location)| Redirection { status, location: location.to_owned() });
            assert_eq!(found, expected, "{path} {status:?}");
        }
        assert_eq!(Website::from_xml(&website.to_xml().into_bytes()), Ok(website));
    }

    #[test]
    fn all_paths_can_lead_elsewhere() {
        let website =
            read("<RedirectAllRequestsTo><HostName>b.org</HostName></RedirectAllRequestsTo>").unwrap();
        let expected = Redirection { status: 301, location: "//b.org/a".to_owned() };
        assert_eq!(website.redirection("asked", "a", "", None), Some(expected));
        assert_eq!(Website::from_xml(&website.to_xml().into_bytes()), Ok(website));
    }

    #[test]
    fn invalid_websites_are_refused() {
        let all = "<RedirectAllRequestsTo><HostName>b.org</HostName></RedirectAllRequestsTo>";
        let with = |redirect: &str| rules(&[&format!("<Redirect>{redirect}</Redirect>")]);
        for (inner, expected) in [
            (String::new(), Code::InvalidArgument),
            (INDEX.replace("index", "a/b"), Code::InvalidArgument),
            (format!("{INDEX}{all}"), Code::InvalidArgument),
            (all.replace("b.org", ""), Code::MalformedXML),
            (format!("{INDEX}<Other/>"), Code::MalformedXML),
            (with(""), Code::MalformedXML),
            (with("<Protocol>ftp</Protocol>"), Code::InvalidRequest),
            (with("<HttpRedirectCode>200</HttpRedirectCode>"), Code::InvalidRequest),
            (with("<HttpRedirectCode>x</HttpRedirectCode>"), Code::MalformedXML),
            (
                with("<ReplaceKeyWith>a</ReplaceKeyWith><ReplaceKeyPrefixWith>a</ReplaceKeyPrefixWith>"),
                Code::InvalidRequest,
            ),
        ] {
            assert_eq!(read(&inner), Err(expected), "{inner}");
        }
    }
}
