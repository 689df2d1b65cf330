//! Decides where to resend a request after a server has reported that the bucket is in another region or at
//! another host.
//! <https://docs.aws.amazon.com/AmazonS3/latest/userguide/UsingRouting.html>
//!
//! What must hold:
//! - A redirected request still addresses the same bucket and key.
//! - A request over HTTPS is never repeated over HTTP.

use crate::xml::element;
use percent_encoding::percent_decode_str;

const AWS_DOMAINS: [&str; 2] = [".amazonaws.com", ".amazonaws.com.cn"];

/// Where the requests for a bucket are sent, and the region for which they are signed.
pub struct Route {
    pub is_https: bool,
    /// `host` or `host:port`
    pub authority: String,
    pub region: String,
    /// Whether requests are virtual-hosted-style: the host names the bucket, and the path contains only the
    /// key.
    pub is_virtual_host: bool,
}

impl Route {
    /// Returns the route to which a response redirects the request for `path`, or `None` if the response is
    /// final. Fails if the redirect must not be followed. The error text, such as "from HTTPS to HTTP",
    /// completes the sentence "the request is redirected".
    pub fn after<'a>(
        &self,
        status: u16,
        header: impl Fn(&str) -> Option<&'a str>,
        body: &[u8],
        path: &str,
    ) -> Result<Option<Route>, String> {
        let is_redirect = matches!(status, 301 | 302 | 307 | 308);
        if !is_redirect && status != 400 {
            return Ok(None);
        }
        let said = |name| element(body, name).filter(|text| !text.is_empty());
        let is_name = |name: &String| name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
        let region = header("x-amz-bucket-region").map(str::to_owned).or_else(|| said("Region"));
        let region = region.filter(|region| !region.is_empty() && is_name(region) && *region != self.region);
        let of_aws = region.as_ref().and_then(|region| aws_host(&self.authority, region));
        let (is_https, authority, is_virtual_host) = match (header("location"), of_aws) {
            (Some(location), _) if is_redirect => {
                // Drop the query of the location, which may contain a signature.
                let location = location.split('?').next().unwrap_or_default();
                parse_location(location, path).ok_or_else(|| format!("to another path, {location}"))?
            }
            (_, Some(host)) => (self.is_https, host, false),
            // Retry at the same address with the new region, because the address that the user gave may serve
            // all regions. If it does not, the server redirects again.
            _ if region.is_some() => (self.is_https, self.authority.clone(), self.is_virtual_host),
            _ => match said("Endpoint") {
                Some(host) if is_redirect => {
                    (self.is_https, host.clone(), host.starts_with(&format!("{}.", bucket_of(path))))
                }
                _ => return Ok(None),
            },
        };
        if self.is_https && !is_https {
            return Err("from HTTPS to HTTP".to_owned());
        }
        let region = region.unwrap_or_else(|| self.region.clone());
        Ok(Some(Route { is_https, authority, region, is_virtual_host }))
    }
}

pub fn bucket_of(path: &str) -> &str {
    path.split('/').nth(1).unwrap_or_default()
}

/// Returns `path` without its leading bucket name, or `/` if the path names only the bucket.
pub fn key_of(path: &str) -> &str {
    path.get(1 + bucket_of(path).len()..).filter(|key| !key.is_empty()).unwrap_or("/")
}

/// Parses a redirect URL into (whether it is HTTPS, its host, whether the host names the bucket). Returns
/// `None` unless the URL addresses the same bucket and key as `path`.
fn parse_location(url: &str, path: &str) -> Option<(bool, String, bool)> {
    let (scheme, rest) = url.split_once("://").filter(|(scheme, _)| matches!(*scheme, "http" | "https"))?;
    let (host, found) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
    let is = |path: &str| percent_decode_str(found).eq(percent_decode_str(path));
    let is_virtual_host = host.starts_with(&format!("{}.", bucket_of(path))) && is(key_of(path));
    let is_same = is_virtual_host || is(path) || key_of(path) == "/" && is(&format!("{path}/"));
    is_same.then(|| (scheme == "https", host.to_owned(), is_virtual_host))
}

/// Returns AWS's endpoint for another region, or `None` unless `authority` is one of the public endpoints of S3.
/// Other hosts in AWS's domain, such as PrivateLink endpoints and load balancers, lead to other servers or over
/// other networks, and are never replaced. The endpoint is path-style, because no certificate is valid for the
/// virtual host of a bucket whose name contains dots.
fn aws_host(authority: &str, region: &str) -> Option<String> {
    let (host, port) = authority.find(':').map_or((authority, ""), |at| authority.split_at(at));
    let (name, domain) =
        AWS_DOMAINS.into_iter().find_map(|domain| Some((host.strip_suffix(domain)?, domain)))?;
    let service = match name.rsplit_once('.') {
        Some((service @ ("s3" | "s3-fips" | "s3.dualstack" | "s3-fips.dualstack"), former))
            if is_region(former) =>
        {
            service
        }
        None if matches!(name, "s3" | "s3-external-1") || name.strip_prefix("s3-").is_some_and(is_region) => {
            "s3"
        }
        _ => return None,
    };
    Some(format!("{service}.{region}{domain}{port}"))
}

/// Whether `label` has the form of AWS's regions, such as `eu-west-1`.
fn is_region(label: &str) -> bool {
    label.find('-') == Some(2) && label.ends_with(|last: char| last.is_ascii_digit())
}
