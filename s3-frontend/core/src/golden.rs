//! Holds the members of the stored documents of buckets still, so that their types can change freely.

use crate::protocol::s3::cors::CorsRules;
use crate::protocol::s3::logging::Logging;
use crate::protocol::s3::notification::NotificationRules;
use crate::protocol::s3::website::Website;
use crate::server::access::acl::Acl;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

fn assert_survives<T: Serialize + DeserializeOwned>(text: &str) {
    let record: T = serde_json::from_str(text).unwrap();
    assert_eq!(serde_json::to_value(record).unwrap(), serde_json::from_str::<Value>(text).unwrap());
}

#[test]
fn the_members_of_the_documents_of_buckets_never_change() {
    assert_survives::<CorsRules>(
        r#"[{"id": "i", "origins": ["*"], "methods": ["GET"], "headers": ["h"], "exposed": ["e"],
        "maxAgeSeconds": 1}]"#,
    );
    assert_survives::<Logging>(r#"{"target": "t", "prefix": "p", "keyFormat": "eventTime"}"#);
    assert_survives::<NotificationRules>(
        r#"{"hasFeed": true,
        "rules": [{"id": "i", "kind": 1, "arn": "a", "writtenArn": "w", "events": ["e"], "prefix": "p",
        "suffix": "s"}],
        "replication": {"role": "r", "rules": [{"id": "i", "priority": 1, "isEnabled": true, "prefix": "p",
        "tags": ["a=b"], "hasAnd": true, "copiesDeleteMarkers": true, "target": "t", "minioArn": "m",
        "storageClass": "c", "statuses": [["s", true]], "isFirstVersion": true}]}}"#,
    );
    assert_survives::<Website>(
        r#"{"redirectAll": null, "index": "i", "errorPage": "e", "rules": [{"prefix": "p", "status": 404,
        "redirect": {"protocol": "https", "host": "h", "prefix": "p", "key": "k", "status": 301}}]}"#,
    );
    assert_survives::<Acl>(
        r#"{"owner": "o", "grants": [[{"account": "a"}, "fullControl"], ["allUsers", "read"],
        ["authenticatedUsers", "readAcp"], ["logDelivery", "write"], ["logDelivery", "writeAcp"]]}"#,
    );
}
