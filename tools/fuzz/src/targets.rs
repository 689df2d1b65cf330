//! The fuzz targets with their valid inputs.

use crate::select;
use buckets_policy::{
    Action, BUILTIN_POLICIES, Document, Effort, Policies, PolicyKind, Principal, Request, Resource, decide,
};
use buckets_s3_services::fuzz as services;
use std::net::IpAddr;

/// A parser of untrusted data.
pub struct Target {
    /// The target's name on the command line, which is also its directory below `corpus/`.
    pub name: &'static str,
    /// Runs the parser, and panics if an invariant is violated.
    pub run: fn(&[u8]),
    /// Valid inputs.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// All targets.
pub const TARGETS: &[Target] = &[
    Target { name: "http-head", run: buckets_s3_core::fuzz::http_head, seeds: heads },
    Target { name: "query-string", run: buckets_s3_core::fuzz::query_string, seeds: request_targets },
    Target { name: "http-chunked", run: buckets_s3_core::fuzz::http_chunked, seeds: chunked },
    Target { name: "aws-chunked", run: buckets_s3_core::fuzz::aws_chunked, seeds: aws_chunked },
    Target { name: "sigv4", run: buckets_s3_core::fuzz::sigv4, seeds: heads },
    Target { name: "xml", run: buckets_s3_core::fuzz::xml, seeds: documents },
    Target {
        name: "tar",
        run: buckets_s3_core::fuzz::tar_archive,
        seeds: buckets_s3_core::fuzz::tar_archive_seeds,
    },
    Target {
        name: "manifests",
        run: buckets_engine::fuzz::manifests,
        seeds: buckets_engine::fuzz::manifest_seeds,
    },
    Target { name: "wire", run: buckets_engine::fuzz::wire, seeds: buckets_engine::fuzz::wire_seeds },
    Target {
        name: "table-block",
        run: buckets_index::fuzz::table_block,
        seeds: buckets_index::fuzz::table_block_seeds,
    },
    Target {
        name: "log-records",
        run: buckets_disk::fuzz::log_records,
        seeds: buckets_disk::fuzz::log_seeds,
    },
    Target {
        name: "superblock",
        run: buckets_disk::fuzz::superblock,
        seeds: buckets_disk::fuzz::superblock_seeds,
    },
    Target {
        name: "rpc-handshake",
        run: buckets_rpc::fuzz::handshake,
        seeds: buckets_rpc::fuzz::handshake_seeds,
    },
    Target { name: "rpc-frames", run: buckets_rpc::fuzz::frames, seeds: buckets_rpc::fuzz::frame_seeds },
    Target {
        name: "rpc-connection",
        run: buckets_rpc::fuzz::connection,
        seeds: buckets_rpc::fuzz::connection_seeds,
    },
    Target { name: "variables-file", run: crate::variables_file::run, seeds: crate::variables_file::seeds },
    Target { name: "catalog", run: crate::catalog::run, seeds: crate::catalog::seeds },
    Target { name: "sql", run: select::sql, seeds: select::sql_seeds },
    Target { name: "csv", run: select::csv, seeds: select::csv_seeds },
    Target { name: "json", run: select::json, seeds: select::json_seeds },
    Target { name: "parquet", run: select::parquet, seeds: select::parquet_seeds },
    Target { name: "s2", run: select::s2, seeds: select::s2_seeds },
    Target {
        name: "token",
        run: buckets_integrations::fuzz::token,
        seeds: buckets_integrations::fuzz::token_seeds,
    },
    Target {
        name: "minio-metadata",
        run: buckets_minio_drives::fuzz::metadata,
        seeds: buckets_minio_drives::fuzz::metadata_seeds,
    },
    Target { name: "minio-archive", run: services::minio_archive, seeds: services::minio_archive_seeds },
    Target {
        name: "minio-identities",
        run: services::minio_identities,
        seeds: services::minio_identities_seeds,
    },
    Target { name: "minio-setting", run: services::minio_setting, seeds: services::minio_setting_seeds },
    Target { name: "minio-config", run: services::minio_config, seeds: services::minio_config_seeds },
    Target {
        name: "backup-generation",
        run: buckets_backup::fuzz::generation,
        seeds: || buckets_backup::fuzz::generation_seeds(buckets_engine::fuzz::site_version_seeds()),
    },
    Target { name: "backup-export", run: services::export, seeds: services::export_seeds },
    Target { name: "dn", run: services::dn, seeds: services::dn_seeds },
    Target { name: "format-file", run: format_file, seeds: format_files },
    Target { name: "topology", run: topology, seeds: topologies },
    Target { name: "policy", run: policy, seeds: policies },
];

fn texts(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

fn heads() -> Vec<Vec<u8>> {
    texts(&[
        "GET /bucket/key?list-type=2&prefix=a%2Fb HTTP/1.1\r\nHost: example:9000\r\nRange: bytes=0-9\r\n\r\n",
        "PUT /b/k HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nExpect: 100-continue\r\nContent-MD5: XUFAKrxLKna5cZ2REBfFkg==\r\n\r\nhello",
        "POST /b?delete HTTP/1.0\r\nHost: x\r\nTransfer-Encoding: chunked\r\nConnection: keep-alive, close\r\n\r\n",
        "GET /b/k HTTP/1.1\r\nHost: x\r\nx-amz-date: 20231114T221320Z\r\nx-amz-content-sha256: UNSIGNED-PAYLOAD\r\nAuthorization: \
         AWS4-HMAC-SHA256 Credential=key/20231114/us-east-1/s3/aws4_request, SignedHeaders=host;x-amz-content-sha256;x-amz-date, \
         Signature=0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef\r\n\r\n",
        "GET /b/k?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=key%2F20231114%2Fus-east-1%2Fs3%2Faws4_request&\
         X-Amz-Date=20231114T221320Z&X-Amz-Expires=600&X-Amz-SignedHeaders=host&\
         X-Amz-Signature=0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef HTTP/1.1\r\nHost: x\r\n\r\n",
        "PUT /b/k HTTP/1.1\r\nHost: x\r\nx-amz-date: 20231114T221320Z\r\nx-amz-content-sha256: STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER\r\n\
         x-amz-decoded-content-length: 5\r\nx-amz-trailer: x-amz-checksum-crc32\r\nContent-Encoding: aws-chunked\r\nContent-Length: 200\r\n\r\n",
    ])
}

fn request_targets() -> Vec<Vec<u8>> {
    texts(&[
        "/bucket/a%20key/with+plus?versionId=null&x=%E2%82%AC",
        "/?list-type=2&prefix=a%2Fb&delimiter=%2F&max-keys=1000&encoding-type=url",
        "http://host:9000/bucket/key?uploads",
        "/b/k?partNumber=1&uploadId=AbC-_123&&=&a==b",
        "/b/%00%ff%",
    ])
}

fn chunked() -> Vec<Vec<u8>> {
    texts(&[
        "5\r\nhello\r\n0\r\n\r\n",
        "A;ext=\"1\"\r\n0123456789\r\n1\r\nx\r\n0\r\nTrailer: v\r\n\r\nGET / HTTP/1.1\r\n",
        "ffffffffffffffff\r\n",
    ])
}

fn aws_chunked() -> Vec<Vec<u8>> {
    texts(&[
        "5\r\nhello\r\n0\r\nx-amz-checksum-crc32:NhCmhg==\r\n\r\n",
        "5;chunk-signature=0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef\r\nhello\r\n\
         0;chunk-signature=0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef\r\n\r\n",
        "5;chunk-signature=0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef\r\nhello\r\n0;chunk-signature=\
         0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef\r\nx-amz-checksum-crc32:NhCmhg==\r\n\
         x-amz-trailer-signature:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef\r\n\r\n",
    ])
}

fn documents() -> Vec<Vec<u8>> {
    texts(&[
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?><Delete xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Object><Key>a&amp;b</Key>\
         </Object><Object><Key><![CDATA[c]]></Key><VersionId>null</VersionId></Object><Quiet>true</Quiet></Delete>",
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>\"0123456789abcdef0123456789abcdef\"</ETag>\
         <ChecksumCRC32>NhCmhg==</ChecksumCRC32></Part><Part><ETag>x</ETag><PartNumber>2</PartNumber></Part></CompleteMultipartUpload>",
        "<CreateBucketConfiguration><LocationConstraint>eu-west-1</LocationConstraint></CreateBucketConfiguration>",
        "<!DOCTYPE a [<!ENTITY b \"c\">]><a>&b;</a>",
        "<a><b><c><d><e><f><g><h><i/></h></g></f></e></d></c></b></a>",
    ])
}

fn format_file(data: &[u8]) {
    let _ = buckets_ring::format::FormatJson::parse(data);
}

fn format_files() -> Vec<Vec<u8>> {
    texts(&[
        r#"{"blockChecksum": "xxh3", "checksum": "xxh3-128:f0ac7600735660fc3659f8f60404423c", "erasure": {"data": 1, "parity": 1},
            "format": "erasure", "formatVersion": 1, "id": "d0d0d0d0-d0d0-d0d0-d0d0-d0d0d0d0d0d0", "version": "1",
            "xl": {"distributionAlgo": "xxh3-partitions", "replaces": "02020202-0202-0202-0202-020202020202", "sets": [],
            "this": "03030303-0303-0303-0303-030303030303", "version": "3"}}"#,
        "{\"a\":[[[[[[[[[[1e999,-0,\"\\ud800\"]]]]]]]]]]}",
    ])
}

fn topology(data: &[u8]) {
    let _ = buckets_ring::topology::TopologyJson::parse(data);
}

fn topologies() -> Vec<Vec<u8>> {
    texts(&[
        r#"{"checksum": "xxh3-128:70427a5df158b73b8da89515f3870309", "deploymentId": "d0d0d0d0-d0d0-d0d0-d0d0-d0d0d0d0d0d0",
            "erasure": {"data": 1, "parity": 1}, "founding": "57375871c21d7ed2", "generation": 2,
            "moves": [{"from": null, "partition": 0, "phase": "copying", "place": 1, "since": 2},
                      {"from": null, "partition": 1, "phase": "copying", "place": 1, "since": 2}],
            "partitions": [{"disks": [0, 2], "settled": 1}, {"disks": [0, 2], "settled": 1}],
            "sets": [{"disks": [
                {"capacity": 0, "endpoint": "/d1", "number": 0, "state": "active", "uuid": "01010101-0101-0101-0101-010101010101"},
                {"capacity": 0, "endpoint": "/d2", "number": 1, "state": "removed", "uuid": "02020202-0202-0202-0202-020202020202"},
                {"capacity": 0, "endpoint": "/d3", "number": 2, "state": "active", "uuid": "03030303-0303-0303-0303-030303030303"}
            ], "pool": 0, "state": "active"}], "version": 2}"#,
        "{\"version\":1,\"pools\":[]}",
    ])
}

/// Checks that an accepted policy parses again to the same document, and that a request can be evaluated
/// against it.
fn policy(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    for kind in [PolicyKind::Identity, PolicyKind::Bucket("b"), PolicyKind::Trust] {
        let Ok(document) = Document::parse(text, kind) else { continue };
        assert_eq!(Document::parse(document.stored_text(), kind).as_ref(), Ok(&document));
        let request = Request {
            principal: Principal::Anonymous,
            action: Action::GetObject,
            resource: Resource::Object { bucket: "b", key: "home/a*?" },
            resource_account: "111122223333",
            time_millis: 0,
            source_ip: Some(IpAddr::from([127, 0, 0, 1])),
            is_tls: false,
            context: &(),
            effort: &Effort::default(),
        };
        decide(&request, &Policies { resource: Some(&document), ..Policies::default() });
    }
}

fn policies() -> Vec<Vec<u8>> {
    let mut all = texts(&[
        r#"{"Version": "2012-10-17", "Id": "a", "Statement": [{"Sid": "1", "Effect": "Deny", "Principal": {"AWS": ["111122223333",
            "arn:aws:iam::111122223333:user/x"], "Service": "s3.amazonaws.com"}, "Action": ["s3:Get*", "s3:ListBucket"],
            "Resource": ["arn:aws:s3:::b", "arn:aws:s3:::b/home/${aws:username, 'x'}/*?"], "Condition": {"IpAddress": {"aws:SourceIp":
            ["192.0.2.0/24", "2001:db8::/32"]}, "ForAnyValue:StringLikeIfExists": {"aws:UserAgent": "*${*}?"}}}]}"#,
        r#"{"Statement": {"Effect": "Allow", "NotAction": "s3:*", "NotResource": "arn:aws:s3:::b/*", "Condition": {"DateLessThan":
            {"aws:CurrentTime": "2024-07-01T10:00Z"}, "NumericEquals": {"s3:max-keys": 1e3}, "Null": {"aws:Referer": true}}}}"#,
        r#"{"Statement": [{"Effect": "Allow", "Principal": {"Federated": "accounts.google.com"},
            "Action": "sts:AssumeRoleWithWebIdentity", "Condition": {"ArnLike": {"aws:SourceArn": "arn:*:x:*"}}}]}"#,
    ]);
    all.extend(BUILTIN_POLICIES.iter().map(|(_, text)| text.as_bytes().to_vec()));
    all
}
