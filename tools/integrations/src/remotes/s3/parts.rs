//! Queries a store for the parts of an object. A query returns `None` if the store cannot report the parts.

use super::S3;
use crate::remotes::checksums;
use crate::remotes::failure::Failure;
use crate::remotes::transport::token_of;
use buckets_client_protocol::Element;
use buckets_engine::api::{ObjectError, RemoteParts, StoredPart};
use futures::{StreamExt, TryStreamExt, stream};
use reqwest::Method;

/// The maximum number of pages in a listing of parts. An object has at most 10,000 parts, and a page holds
/// 1,000.
const PAGES_MAX: usize = 10;
const PARTS_MAX: usize = 10_000;
/// The number of parts whose sizes are requested concurrently, if each part needs its own request.
const PARTS_AT_ONCE: usize = 16;

fn number_in<T: std::str::FromStr>(text: &str) -> Result<T, Failure> {
    text.parse().map_err(|_| Failure::malformed())
}

impl S3 {
    pub(super) async fn part(
        &self,
        key: &str,
        token: &str,
        number: u16,
    ) -> Result<Option<RemoteParts>, Failure> {
        let query = [("partNumber", &*number.to_string())];
        let response = match self.head_with_checksum(key, &query).await {
            Err(Failure::Refused(416, _)) => return Ok(only_count(token)),
            Err(Failure::Refused(400 | 501, _)) => return Ok(None),
            Err(Failure::Refused(404, _)) => return Err(Failure::Changed),
            response => response?,
        };
        if response.token()? != token {
            return Err(Failure::Changed);
        }
        let Some(count) = response.header("x-amz-mp-parts-count") else { return Ok(None) };
        let size = number_in(response.header("content-length").unwrap_or_default())?;
        let range =
            response.header("content-range").and_then(|range| range.strip_prefix("bytes ")?.split_once('-'));
        let offset = match range {
            _ if number == 1 || size == 0 => 0,
            Some((first, _)) => number_in(first)?,
            None => return Err(Failure::unsupported("reads by the number of a part")),
        };
        let checksum = checksums::in_headers(&response).map(|checksum| checksum.value);
        Ok(Some(RemoteParts {
            count: number_in(count)?,
            offset,
            parts: vec![StoredPart { number, size, checksum }],
        }))
    }

    /// Returns the sizes of the parts of a version with the ETag `token` and the length `size`. The result is
    /// empty if the version has a single part, or if the store does not report the sizes.
    pub(super) async fn part_sizes(
        &self,
        of: (&str, Option<&str>),
        token: &str,
        size: u64,
    ) -> Result<Vec<u64>, Failure> {
        let count = only_count(token).map_or(0, |parts| parts.count);
        if !(2..=PARTS_MAX).contains(&count) {
            return Ok(Vec::new());
        }
        // One listing replaces up to 1,000 requests. Its sizes do not add up if the store lists the sizes of
        // compressed or encrypted parts.
        if count > PARTS_AT_ONCE
            && let Ok(Some(listed)) = self.parts_of_version(of, token).await
            && listed.parts.len() == count
            && listed.parts.iter().try_fold(0_u64, |sum, part| sum.checked_add(part.size)) == Some(size)
        {
            return Ok(listed.parts.iter().map(|part| part.size).collect());
        }
        // A store that ignores `partNumber` reports the length of the whole object.
        let Some(first) = self.part_size(of, 1).await?.filter(|first| *first < size) else {
            return Ok(Vec::new());
        };
        let requests: Vec<_> = (2..=count).map(|number| self.part_size(of, number)).collect();
        let others: Vec<Option<u64>> = stream::iter(requests).buffered(PARTS_AT_ONCE).try_collect().await?;
        Ok([Some(first)].into_iter().chain(others).collect::<Option<_>>().unwrap_or_default())
    }

    async fn part_size(&self, of: (&str, Option<&str>), number: usize) -> Result<Option<u64>, Failure> {
        match self.ask(Method::HEAD, of, &[("partNumber", &number.to_string())], &[]).await {
            Ok(part) => Ok(part.header("content-length").and_then(|length| length.parse().ok())),
            // Not every store supports requests by part number, or numbers the parts without gaps.
            Err(failure)
                if failure.has_status(400)
                    || failure.has_status(416)
                    || !matches!(ObjectError::from(failure.clone()), ObjectError::Unavailable(_)) =>
            {
                Ok(None)
            }
            Err(failure) => Err(failure),
        }
    }

    pub(super) async fn all_parts(&self, key: &str, token: &str) -> Result<Option<RemoteParts>, Failure> {
        self.parts_of_version((key, None), token).await
    }

    async fn parts_of_version(
        &self,
        of: (&str, Option<&str>),
        token: &str,
    ) -> Result<Option<RemoteParts>, Failure> {
        let Some(mut all) = only_count(token) else { return Ok(None) };
        for _ in 0..PAGES_MAX {
            let marker = all.parts.last().map_or(0, |last| last.number);
            let marker_text = marker.to_string();
            let headers =
                [("x-amz-object-attributes", "ETag,ObjectParts"), ("x-amz-part-number-marker", &marker_text)];
            // GetObjectAttributes may be unavailable: a store that does not implement it may treat it as
            // GetObject, and credentials with read access may not be permitted to call it.
            let root = match self.ask(Method::GET, of, &[("attributes", "")], &headers).await {
                Err(Failure::Refused(400 | 403 | 405 | 501, _)) => None,
                Err(failure) if failure == Failure::too_long() => None,
                response => Element::parse(&response?.body),
            };
            let Some(root) = root else { break };
            let Some(page) = root.child("ObjectParts") else { break };
            if token_of(root.required("ETag")?) != token {
                return Err(Failure::Changed);
            }
            for part in page.children.iter().filter(|child| child.name == "Part") {
                let number = number_in(part.required("PartNumber")?)?;
                if number > marker {
                    let checksum = checksums::in_element(part, token).map(|checksum| checksum.value);
                    all.parts.push(StoredPart { number, size: number_in(part.required("Size")?)?, checksum });
                }
            }
            if all.parts.len() >= all.count || page.text_of("IsTruncated") != Some("true") {
                break;
            }
        }
        Ok(Some(all))
    }
}

/// Returns only the number of parts, taken from the `-N` suffix of a multipart ETag. Returns `None` if the
/// ETag has no such suffix.
fn only_count(token: &str) -> Option<RemoteParts> {
    Some(RemoteParts { count: token.split_once('-')?.1.parse().ok()?, offset: 0, parts: Vec::new() })
}
