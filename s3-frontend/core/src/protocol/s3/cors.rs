//! Cross-origin rules of a bucket: which websites may send requests from a browser.
//! <https://docs.aws.amazon.com/AmazonS3/latest/userguide/ManageCorsUsing.html>

use crate::protocol::limits::HEADERS_MAX;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::xml::reader::{self, MalformedXml};
use crate::protocol::s3::xml::writer::XmlWriter;
use serde::{Deserialize, Serialize};

const METHODS: [&str; 5] = ["GET", "PUT", "POST", "DELETE", "HEAD"];

/// The CORS rules of a bucket. The first rule that allows a request applies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CorsRules(Vec<CorsRule>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct CorsRule {
    id: Option<String>,
    /// Patterns of the allowed origins. Each contains at most one `*`.
    origins: Vec<String>,
    methods: Vec<String>,
    /// Patterns of the allowed request headers. Each contains at most one `*`.
    headers: Vec<String>,
    exposed: Vec<String>,
    max_age_seconds: Option<u32>,
}

impl CorsRules {
    /// Parses the body of PutBucketCors.
    pub(crate) fn from_xml(document: &[u8]) -> S3Result<CorsRules> {
        let mut rules = Vec::new();
        let mut rule = CorsRule::default();
        let mut wrong = None;
        reader::read(document, |path, text| {
            let Some(path) = path.strip_prefix("CORSConfiguration") else { return Err(MalformedXml) };
            let text = text.trim().to_owned();
            match path {
                "" => {}
                "/CORSRule" => rules.push(std::mem::take(&mut rule)),
                "/CORSRule/ID" => rule.id = Some(text),
                "/CORSRule/AllowedOrigin" => rule.origins.push(text),
                "/CORSRule/AllowedMethod" if METHODS.contains(&text.as_str()) => rule.methods.push(text),
                "/CORSRule/AllowedMethod" => {
                    let message =
                        format!("Found unsupported HTTP method in CORS config. Unsupported method is {text}");
                    wrong = Some(Code::InvalidRequest.with_message(message));
                }
                "/CORSRule/AllowedHeader" => rule.headers.push(text),
                "/CORSRule/ExposeHeader" => rule.exposed.push(text),
                "/CORSRule/MaxAgeSeconds" => {
                    rule.max_age_seconds = Some(text.parse().map_err(|_| MalformedXml)?);
                }
                _ => return Err(MalformedXml),
            }
            Ok(())
        })?;
        if let Some(error) = wrong {
            return Err(error);
        }
        let is_complete = |rule: &CorsRule| !rule.origins.is_empty() && !rule.methods.is_empty();
        if rules.is_empty() || !rules.iter().all(is_complete) {
            return Err(S3Error::malformed_xml("each CORSRule needs an AllowedOrigin and an AllowedMethod"));
        }
        let patterns = rules.iter().flat_map(|rule| rule.origins.iter().chain(&rule.headers));
        if let Some(pattern) = patterns.clone().find(|pattern| pattern.matches('*').count() > 1) {
            let message = format!("\"{pattern}\" can not have more than one wildcard.");
            return Err(Code::InvalidRequest.with_message(message));
        }
        Ok(CorsRules(rules))
    }

    /// Builds the response body of GetBucketCors.
    pub(crate) fn to_xml(&self) -> XmlWriter {
        let mut xml = XmlWriter::with_root("CORSConfiguration");
        for rule in &self.0 {
            xml.open("CORSRule");
            if let Some(id) = &rule.id {
                xml.text("ID", id);
            }
            for (element, values) in [
                ("AllowedMethod", &rule.methods),
                ("AllowedOrigin", &rule.origins),
                ("AllowedHeader", &rule.headers),
                ("ExposeHeader", &rule.exposed),
            ] {
                values.iter().for_each(|value| xml.text(element, value));
            }
            if let Some(seconds) = rule.max_age_seconds {
                xml.number("MaxAgeSeconds", seconds.into());
            }
            xml.close("CORSRule");
        }
        xml
    }

    /// Returns the CORS response headers that let a browser pass the response to a website, or an empty list
    /// if no rule allows the request. `headers` lists the request headers that a preflight request asks
    /// permission for.
    pub(crate) fn answer(
        &self,
        origin: &str,
        method: &str,
        headers: Option<&str>,
    ) -> Vec<(&'static str, String)> {
        let requested: Vec<&str> = headers
            .into_iter()
            .flat_map(|list| list.split(','))
            .map(str::trim)
            .filter(|name| !name.is_empty())
            .collect();
        if requested.len() > HEADERS_MAX {
            return Vec::new();
        }
        let allows = |rule: &&CorsRule| {
            // An address that was copied from a browser ends with a slash, which an origin never has.
            rule.origins.iter().any(|pattern| matches(pattern.trim_end_matches('/'), origin, false))
                && rule.methods.iter().any(|known| known == method)
                && requested
                    .iter()
                    .all(|name| rule.headers.iter().any(|pattern| matches(pattern, name, true)))
        };
        let Some(rule) = self.0.iter().find(allows) else { return Vec::new() };
        let is_for_all = rule.origins.iter().any(|pattern| pattern == "*");
        let mut answer = vec![
            ("Access-Control-Allow-Origin", if is_for_all { "*" } else { origin }.to_owned()),
            ("Access-Control-Allow-Methods", rule.methods.join(", ")),
            ("Vary", "Origin, Access-Control-Request-Headers, Access-Control-Request-Method".to_owned()),
        ];
        if !is_for_all {
            answer.push(("Access-Control-Allow-Credentials", "true".to_owned()));
        }
        if !requested.is_empty() {
            answer.push(("Access-Control-Allow-Headers", requested.join(", ").to_ascii_lowercase()));
        }
        if !rule.exposed.is_empty() {
            answer.push(("Access-Control-Expose-Headers", rule.exposed.join(", ")));
        }
        if let Some(seconds) = rule.max_age_seconds {
            answer.push(("Access-Control-Max-Age", seconds.to_string()));
        }
        answer
    }
}

/// Returns whether `text` matches `pattern`, which contains at most one `*`.
fn matches(pattern: &str, text: &str, ignores_case: bool) -> bool {
    let is_same = |pattern: &str, text: &[u8]| {
        if ignores_case { pattern.as_bytes().eq_ignore_ascii_case(text) } else { pattern.as_bytes() == text }
    };
    let text = text.as_bytes();
    match pattern.split_once('*') {
        Some((start, end)) => {
            text.len() >= start.len() + end.len()
                && is_same(start, &text[..start.len()])
                && is_same(end, &text[text.len() - end.len()..])
        }
        None => is_same(pattern, text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(inner: &str) -> Result<CorsRules, Code> {
        let document = format!("<CORSConfiguration><CORSRule>{inner}</CORSRule></CORSConfiguration>");
        CorsRules::from_xml(document.as_bytes()).map_err(|error| error.code)
    }

    #[test]
    fn requests_are_compared_with_the_rules() {
        let rules = rules(
            "<AllowedOrigin>https://*.example.com</AllowedOrigin><AllowedMethod>PUT</AllowedMethod>\
             <AllowedHeader>x-amz-*</AllowedHeader><ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>7</MaxAgeSeconds>",
        )
        .unwrap();
        for (origin, method, headers, is_allowed) in [
            ("https://a.example.com", "PUT", None, true),
            ("https://a.example.com", "PUT", Some("X-Amz-Date, x-amz-acl"), true),
            ("https://a.example.com", "PUT", Some("x-amz-date, content-type"), false),
            ("https://a.example.com", "PUT", Some(&*"x-amz-a,".repeat(HEADERS_MAX + 1)), false),
            ("https://a.example.com", "GET", None, false),
            ("https://example.com", "PUT", None, false),
            ("http://a.example.com", "PUT", None, false),
        ] {
            let answer = rules.answer(origin, method, headers);
            assert_eq!(!answer.is_empty(), is_allowed, "{origin} {method} {headers:?}");
            assert!(!is_allowed || answer[0] == ("Access-Control-Allow-Origin", origin.to_owned()));
        }
        let xml = rules.to_xml().into_bytes();
        assert_eq!(CorsRules::from_xml(&xml), Ok(rules));
    }

    #[test]
    fn invalid_rules_are_refused() {
        let valid = "<AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>";
        assert!(rules(valid).is_ok());
        for (inner, expected) in [
            ("<AllowedOrigin>*</AllowedOrigin>", Code::MalformedXML),
            ("<AllowedMethod>GET</AllowedMethod>", Code::MalformedXML),
            ("<AllowedOrigin>*</AllowedOrigin><AllowedMethod>PATCH</AllowedMethod>", Code::InvalidRequest),
            ("<AllowedOrigin>*a*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>", Code::InvalidRequest),
            (&format!("{valid}<Other/>"), Code::MalformedXML),
        ] {
            assert_eq!(rules(inner), Err(expected), "{inner}");
        }
    }
}
