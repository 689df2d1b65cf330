//! Holds the members of the stored records of batch jobs and of replication still, so that their types can
//! change freely.

use crate::batch::record::JobRecord;
use crate::replication::Change;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

fn assert_survives<T: Serialize + DeserializeOwned>(text: &str) {
    let record: T = serde_json::from_str(text).unwrap();
    assert_eq!(serde_json::to_value(record).unwrap(), serde_json::from_str::<Value>(text).unwrap());
}

#[test]
fn the_members_of_the_record_of_a_job_never_change() {
    let objects = json!({"bucket": "b", "prefix": "p"});
    let job = |action: Value| {
        json!({
            "accessKey": "a", "token": "t", "client": "10.0.0.1:80", "isEncrypted": true, "tlsVersion": "1.3",
            "steps": 1, "buckets": {"b": "id"}, "keys": {"object": "o", "bytes": 2},
            "position": {"after": "k", "offset": 3, "migration": {"phase": "bodies", "keys": 4, "bodies": 5}},
            "shown": {
                "id": "7", "startedBy": "u", "startedUnixMs": 6, "endedUnixMs": 7, "state": "failed", "why": "w",
                "done": 8, "skipped": 9, "failed": 10, "missing": 11, "expected": 12, "workedMs": 13,
                "problems": [{"key": "k", "result": "failed", "missing": true, "why": "w"}],
                "task": {
                    "action": action, "objects": objects, "keys": {"bucket": "b", "key": "k"}, "report": objects,
                    "dryRun": true, "parallel": 14,
                },
            },
        })
    };
    let mut rewind = job(json!({"restore": {}}));
    rewind["planned"] = json!([{"key": "k", "change": "replace"}]);
    rewind["rewind"] = json!({
        "settings": {
            "atUnixMs": 1, "hideAdded": true, "allowExpiry": true, "allowWiderAccess": true, "plannedUnixMs": 2,
        },
        "changes": {
            "replaced": 1, "undeleted": 2, "deleted": 3, "added": 4, "later": 5, "widerAccess": 6,
            "expiringNow": 7, "expiringLater": 8, "expiringIfWider": 9,
        },
    });
    let actions = [
        json!({"delete": {"allVersions": true}}),
        json!({"copy": {"to": objects}}),
        json!({"move": {"to": objects}}),
        json!({"restore": {"isPath": true}}),
        json!({"replicate": {}}),
        json!({"tag": {"tags": {"a": "b"}}}),
        json!({"migrate": {}}),
    ];
    for stored in actions.map(job).into_iter().chain([json!({"rewindJob": rewind})]) {
        let record = JobRecord::decode(stored.to_string().as_bytes()).unwrap();
        assert_eq!(serde_json::from_slice::<Value>(&record.encode()).unwrap(), stored);
    }
}

#[test]
fn the_members_of_a_queued_change_for_a_replication_target_never_change() {
    assert_survives::<Change>(
        r#"{"bucket": [1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1], "key": "k", "version": "v", "kind": "write",
        "size": 1, "tagging": "a=b", "upload": "u", "omits_checksums": true, "refused_unix_ms": 2, "unix_ms": 3,
        "modified_unix_ms": 4, "is_of_job": true, "etag": "e", "is_older": true, "sent_after": "s", "lock": "bypass",
        "former": {"isDeleteMarker": true, "size": 5, "etag": "f", "headers": []},
        "older": {"steps": [], "rest": {"start": 6, "end": 7}, "was_absent": true}}"#,
    );
}
