//! Bucket names and object keys: their validation, and how they are extracted from a request's host or path.

use crate::protocol::http::target::{decode, decode_key};
use crate::protocol::limits::KEY_BYTES_MAX;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use std::borrow::Cow;

/// The bucket name that is reserved for the server's own paths (`/buckets/admin/v1/...`).
pub const RESERVED_BUCKET: &str = "buckets";
/// The bucket name that is reserved for the paths of MinIO's clients (`/minio/admin/v3/...`, `/minio/health/live`).
pub const MINIO_BUCKET: &str = "minio";

/// Returns whether a bucket may be created with this name. The name must follow S3's rules for general
/// purpose buckets, and must not be `RESERVED_BUCKET` or `MINIO_BUCKET`.
pub fn is_bucket_name(name: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let bytes = name.as_bytes();
    (3..=63).contains(&bytes.len())
        && bytes.iter().all(|byte| plain(*byte) || matches!(byte, b'.' | b'-'))
        // Each dot-separated part must be a valid DNS label.
        && bytes.split(|byte| *byte == b'.').all(|label| match label {
            [] => false,
            [first, .., last] => plain(*first) && plain(*last),
            [only] => plain(*only),
        })
        && name.parse::<std::net::Ipv4Addr>().is_err()
        && !["xn--", "sthree-", "amzn-s3-demo-"].iter().any(|prefix| name.starts_with(prefix))
        && !["-s3alias", "--ol-s3", ".mrap", "--x-s3", "--table-s3"]
            .iter()
            .any(|suffix| name.ends_with(suffix))
        && ![RESERVED_BUCKET, MINIO_BUCKET].contains(&name)
}

/// What a request is addressed to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    /// The service as a whole, not a particular bucket.
    Service,
    Bucket(&'a str),
    Object {
        bucket: &'a str,
        key: &'a str,
    },
}

impl<'a> Resource<'a> {
    /// Determines the resource from the decoded path. `host_bucket` is the bucket named in the host (see
    /// [`bucket_of_host`]). If it is `None`, the path starts with the bucket.
    pub(crate) fn locate(host_bucket: Option<&'a str>, path: &'a str) -> Resource<'a> {
        let path = path.strip_prefix('/').unwrap_or(path);
        if host_bucket.is_none() && path.is_empty() {
            return Resource::Service;
        }
        let (bucket, key) = match host_bucket {
            Some(bucket) => (bucket, path),
            // On names this short, a plain byte scan is faster than searching for a `char`.
            None => match path.bytes().position(|byte| byte == b'/') {
                Some(at) => (&path[..at], &path[at + 1..]),
                None => (path, ""),
            },
        };
        match key {
            "" => Resource::Bucket(bucket),
            key => Resource::Object { bucket, key },
        }
    }

    pub fn bucket(&self) -> &'a str {
        match self {
            Resource::Service => "",
            Resource::Bucket(bucket) | Resource::Object { bucket, .. } => bucket,
        }
    }

    pub(crate) fn key(&self) -> &'a str {
        match self {
            Resource::Service | Resource::Bucket(_) => "",
            Resource::Object { key, .. } => key,
        }
    }

    /// Validates the bucket name and the key. Fails with `InvalidBucketName` or `KeyTooLongError`.
    pub fn check(&self) -> S3Result<()> {
        let bucket = self.bucket();
        let key = self.key();
        if *self != Resource::Service && !is_bucket_name(bucket) {
            return Err(Code::InvalidBucketName.with_detail("BucketName", bucket));
        }
        check_key(key)
    }
}

/// Checks the length of a key. Any UTF-8 string of at most `KEY_BYTES_MAX` bytes is accepted.
pub fn check_key(key: &str) -> S3Result<()> {
    if key.len() > KEY_BYTES_MAX {
        return Err(S3Error::from(Code::KeyTooLongError)
            .with_detail("Size", key.len().to_string())
            .with_detail("MaxSizeAllowed", KEY_BYTES_MAX.to_string()));
    }
    Ok(())
}

/// Returns `a/b` for the key `/a//b`, as MinIO does. A key without a leading slash is left unchanged. So is a key
/// that consists only of slashes, because an empty key would address the bucket.
pub(crate) fn without_extra_slashes(key: &str) -> Cow<'_, str> {
    let rest = key.trim_start_matches('/');
    if rest.is_empty() || rest.len() == key.len() {
        return key.into();
    }
    rest.split_inclusive('/').filter(|segment| *segment != "/").collect::<String>().into()
}

/// The rules by which `x-amz-copy-source` is decoded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum CopySourceSyntax {
    /// As in AWS: `+` means a space.
    #[default]
    Aws,
    /// As in MinIO: `+` is a literal plus, a value that cannot be percent-decoded is taken literally, and an
    /// empty version id counts as absent.
    Minio { drops_slashes: bool },
}

/// Splits `x-amz-copy-source` into `bucket/key` and the version id. Clients percent-encode the path, and may
/// put a slash before it. Returns `None` if the path cannot be decoded.
pub(crate) fn split_copy_source(header: &str, syntax: CopySourceSyntax) -> Option<(String, Option<&str>)> {
    let (path, version) = match header.split_once("?versionId=") {
        Some((path, version)) => (path, Some(version)),
        None => (header, None),
    };
    let (path, version) = match syntax {
        CopySourceSyntax::Aws => (decode(path).ok()?, version),
        CopySourceSyntax::Minio { .. } => (
            decode_key(path).unwrap_or_else(|_| path.to_owned()),
            version.filter(|version| !version.is_empty()),
        ),
    };
    let path = path.strip_prefix('/').unwrap_or(&path);
    match (syntax, path.split_once('/')) {
        (CopySourceSyntax::Minio { drops_slashes: true }, Some((bucket, key))) => {
            Some((format!("{bucket}/{}", without_extra_slashes(key)), version))
        }
        _ => Some((path.to_owned(), version)),
    }
}

/// Strips the port and any trailing dot from a host.
pub(crate) fn host_name(host: &str) -> &str {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    name.strip_suffix('.').unwrap_or(name)
}

/// Returns the bucket named by a host that is a subdomain of one of `domains`, such as
/// `bucket.s3.example.com`.
pub(crate) fn bucket_of_host<'a>(host: &'a str, domains: &[String]) -> Option<&'a str> {
    if domains.is_empty() {
        return None;
    }
    let name = host_name(host);
    // Returns the part of the host before `domain`, which is empty if the host is the domain itself.
    let subdomain = |domain: &String| {
        let split = name.len().checked_sub(domain.len())?;
        let front = name.get(..split)?;
        let rest = name.get(split..)?;
        let front = if front.is_empty() { front } else { front.strip_suffix('.')? };
        rest.eq_ignore_ascii_case(domain).then_some(front)
    };
    // If one configured domain is a subdomain of another, the longer domain wins.
    domains.iter().filter_map(subdomain).min_by_key(|bucket| bucket.len()).filter(|bucket| !bucket.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_names_follow_the_rules() {
        for name in ["abc", "a-b", "a.b.c", "0ab", &"a".repeat(63), "my-bucket.2026", "1.2.3.4.5"] {
            assert!(is_bucket_name(name), "{name}");
        }
        for name in [
            "",
            "ab",
            &"a".repeat(64),
            "Abc",
            "a_b",
            "-abc",
            "abc-",
            ".abc",
            "abc.",
            "a..b",
            "foo.-bar",
            "foo-.bar",
            "192.168.1.1",
            "xn--abc",
            "abc-s3alias",
            "abc--ol-s3",
            "buckets",
            "minio",
            "a b",
            "\u{e4}bc",
        ] {
            assert!(!is_bucket_name(name), "{name}");
        }
    }

    #[test]
    fn resources_are_named_by_path_or_by_host() {
        let domains = ["example.com", "s3.example.com", "localhost"].map(str::to_owned);
        let object = |bucket, key| Resource::Object { bucket, key };
        for (host, path, expected) in [
            ("1.2.3.4:9000", "/", Resource::Service),
            ("1.2.3.4:9000", "/b", Resource::Bucket("b")),
            ("1.2.3.4:9000", "/b/", Resource::Bucket("b")),
            ("1.2.3.4:9000", "/b/k/l", object("b", "k/l")),
            ("1.2.3.4:9000", "/b//k", object("b", "/k")),
            ("1.2.3.4:9000", "//b/k", object("", "b/k")),
            ("1.2.3.4:9000", "//", Resource::Bucket("")),
            ("s3.example.com", "/b/k", object("b", "k")),
            ("b.s3.example.com", "/", Resource::Bucket("b")),
            ("b.S3.Example.com:9000", "/k", object("b", "k")),
            ("b.s3.example.com.", "/k", object("b", "k")),
            ("b.example.com", "/k", object("b", "k")),
            ("b.c.s3.example.com", "/k/", object("b.c", "k/")),
            ("b.localhost:9000", "/k", object("b", "k")),
            ("blocalhost", "/b/k", object("b", "k")),
            (".localhost", "/b/k", object("b", "k")),
            ("[::1]:9000", "/b/k", object("b", "k")),
            ("\u{e4}localhost", "/b/k", object("b", "k")),
        ] {
            assert_eq!(Resource::locate(bucket_of_host(host, &domains), path), expected, "{host}{path}");
        }
        assert_eq!(bucket_of_host("b.localhost", &[]), None);
    }

    #[test]
    fn invalid_names_are_refused() {
        let long = "k".repeat(1025);
        for (resource, expected) in [
            (Resource::Service, None),
            (Resource::Object { bucket: "abc", key: &long[..1024] }, None),
            (Resource::Object { bucket: "abc", key: &long }, Some(Code::KeyTooLongError)),
            (Resource::Bucket("A"), Some(Code::InvalidBucketName)),
            (Resource::Object { bucket: "", key: "b/k" }, Some(Code::InvalidBucketName)),
            (Resource::Object { bucket: "A", key: "k" }, Some(Code::InvalidBucketName)),
        ] {
            assert_eq!(resource.check().err().map(|error| error.code), expected);
        }
    }
}
