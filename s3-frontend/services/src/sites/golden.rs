//! Holds the members of the records and messages of sites still, so that their types can change freely.

use super::group::Group;
use super::history::History;
use super::link::Link;
use super::lww_map::LwwMap;
use super::message::{Behind, Description, Differences, Failure, Keys, Message};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

const SITE: &str = r#"{"number": 1, "address": {"name": "a", "url": "u", "deploymentId": "d"}, "accessKey": "k",
    "bytesPerSecondMax": 2, "joinedUnixMs": 3}"#;
const STAMPS: &str = r#"{"born": 1, "after": 2, "removedUnixMs": 3, "id": "i", "fields": {"f": [4, 5]},
    "former": [["01010101-0101-0101-0101-010101010101", 6]], "isOutdated": true,
    "incoming": {"born": 7, "after": 8, "removedUnixMs": null, "id": "j", "fields": {}}}"#;

fn assert_survives<T: Serialize + DeserializeOwned>(text: &str) {
    let record: T = serde_json::from_str(text).unwrap();
    assert_eq!(serde_json::to_value(record).unwrap(), serde_json::from_str::<Value>(text).unwrap());
}

#[test]
fn the_members_of_the_records_of_a_site_never_change() {
    assert_survives::<Group>(&format!(
        r#"{{"id": "g", "own": {SITE}, "others": [{SITE}], "removed": [4], "forgetsBeforeUnixMs": 5}}"#
    ));
    assert_survives::<LwwMap>(STAMPS);
    assert_survives::<History>(
        r#"{"group": "g", "marks": [{"number": 1, "process": 2, "unixMs": 3}], "confirmed": 1, "doubtsTiers": true,
        "namedObjects": ["o"], "peers": {"2": {
        "theirs": {"marks": [], "verdict": "catchingUp", "restores": 4, "lacksSinceUnixMs": 5,
        "isComparisonWanted": true, "hasSettings": true, "level": 13},
        "ours": {"verdict": "tooOld", "answered": 6, "doubtedSinceUnixMs": 7, "hasSettings": true,
        "unknownSites": ["c"]}}}}"#,
    );
    assert_survives::<Link>(
        r#"{"awaySinceUnixMs": 1, "sameAt": 2, "differsSinceUnixMs": 3, "problems": ["p"], "unsent": ["u"],
        "beganUnixMs": 4, "comparedUnixMs": 5,
        "wanted": {"buckets": ["b"], "missedUnixMs": 6, "dueUnixMs": 7},
        "running": {"scope": {"buckets": null, "missedUnixMs": null, "dueUnixMs": 8}, "beganUnixMs": 9, "after": "k",
        "unsent": [], "progress": {"bucket": "b", "keys": 1, "sentKeys": 2, "sentBytes": 3, "failedKeys": 4}}}"#,
    );
}

#[test]
fn the_members_of_the_messages_between_sites_never_change() {
    let item = format!(
        r#"{{"name": "n", "known": {STAMPS}, "values": {{"f": 1}}, "secret": "s", "createdWith": ["a", "b"]}}"#
    );
    let bucket = r#"{"name": "b", "born": 1, "isGone": true}"#;
    for message in [
        r#""describe""#,
        r#""reach""#,
        r#"{"probe": {"url": "u", "deploymentId": "d"}}"#,
        r#"{"moved": "u"}"#,
        r#""behindByBucket""#,
        r#"{"removed": [1]}"#,
        r#"{"items": ["n"]}"#,
        r#"{"offer": [["n", 1]]}"#,
        r#"{"waits": {"bucket": "b", "born": 1}}"#,
        r#"{"survey": {"digests": [1], "sinceUnixMs": 2, "from": 3}}"#,
        r#"{"greet": {"marks": [], "level": 11, "lacksMs": 1, "hasSettings": true, "verdict": "current",
        "sites": {"2": "b"}}}"#,
        &format!(r#"{{"join": {{"group": "g", "own": {SITE}, "others": [[{SITE}, "s"]], "removed": [4]}}}}"#),
        &format!(r#"{{"identities": [{item}]}}"#),
        &format!(r#"{{"deny": [{item}]}}"#),
        &format!(r#"{{"compare": {{"bucket": {bucket}, "after": "a", "until": "z", "digest": 1}}}}"#),
    ] {
        assert_survives::<Message>(message);
    }
    for about in [
        r#"{"entries": [[1, 2]]}"#,
        r#"{"version": "v"}"#,
        r#"{"whole": "v"}"#,
        r#"{"part": {"number": 1, "part": "p"}}"#,
        r#"{"abandon": "v"}"#,
        r#"{"removed": {"order": 1, "isNull": true, "unixMs": 2, "lock": {"retention": [3, 4], "legalHold": 5}}}"#,
        r#"{"find": "v"}"#,
        r#"{"send": 1}"#,
    ] {
        assert_survives::<Message>(&format!(
            r#"{{"key": {{"bucket": {bucket}, "key": "k", "about": {about}, "access": {{"policy": 1}}}}}}"#
        ));
    }
    assert_survives::<Description>(
        r#"{"deploymentId": "d", "group": ["g", 1], "names": ["n"], "usesEncryption": true, "refusesStoredKey": true}"#,
    );
    assert_survives::<Differences>(
        r#"{"isSame": false, "ordersAccess": true, "checksMarks": true, "items": [["n", 1]], "next": 2,
        "removed": [3]}"#,
    );
    assert_survives::<Behind>(r#"{"allMs": 1, "heldMs": {"b": 2}}"#);
    assert_survives::<Keys>(r#"{"keys": [["k", 1]], "hasMore": true}"#);
    assert_survives::<Failure>(r#"{"why": "w", "isLasting": true, "isRefusal": true}"#);
}
