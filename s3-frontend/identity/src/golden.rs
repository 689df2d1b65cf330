//! Holds the members of the stored identity records still, so that their types can change freely.

use crate::claim_rules::TokenFacts;
use crate::link::Link;
use crate::person::Person;
use crate::record::{
    AccessKey, Account, AccountUsage, Group, OpenIdProvider, Policy, PolicyVersion, Role, User, UserQuota,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

fn assert_survives<T: Serialize + DeserializeOwned>(text: &str) {
    let record: T = serde_json::from_str(text).unwrap();
    assert_eq!(serde_json::to_value(record).unwrap(), serde_json::from_str::<Value>(text).unwrap());
}

#[test]
fn the_members_of_identity_records_never_change() {
    assert_survives::<Account>(
        r#"{"name": "a", "createdUnixMs": 1, "quotaBytes": 2, "quotaObjects": 3, "keys": ["k"],
        "limits": {"requestsPerSecond": 4, "concurrentRequests": 5, "bytesPerSecond": 6},
        "publicAccessBlock": {"blockPublicAcls": true, "ignorePublicAcls": false, "blockPublicPolicy": true,
        "restrictPublicBuckets": false}}"#,
    );
    assert_survives::<AccountUsage>(
        r#"{"users": 1, "groups": 2, "roles": 3, "policies": 4, "accessKeys": 5, "bytes": 6}"#,
    );
    assert_survives::<User>(
        r#"{"id": "i", "path": "/", "createdUnixMs": 1, "isDisabled": true, "groups": ["g"], "boundary": "b",
        "permissions": {"attached": ["p"], "inline": {"n": "{}"}}, "tags": {"a": "b"}, "keys": ["k"],
        "limits": {"requestsPerSecond": null, "concurrentRequests": null, "bytesPerSecond": 2}}"#,
    );
    assert_survives::<UserQuota>(r#"{"bytes": 1, "objects": 2}"#);
    assert_survives::<Group>(
        r#"{"id": "i", "path": "/", "createdUnixMs": 1, "isDisabled": true, "members": 2,
        "permissions": {"attached": ["p"], "inline": {}}}"#,
    );
    assert_survives::<Role>(
        r#"{"id": "i", "path": "/", "createdUnixMs": 1, "description": "d", "sessionSecondsMax": 2,
        "trust": {"text": "{}", "ids": {"arn": "id"}}, "permissions": {"attached": ["p"], "inline": {}},
        "boundary": "b", "tags": {"a": "b"}}"#,
    );
    assert_survives::<Policy>(
        r#"{"id": "i", "path": "/", "createdUnixMs": 1, "updatedUnixMs": 2, "description": "d", "text": "{}",
        "version": 3, "versionCreatedUnixMs": 4, "newestVersion": 5, "otherVersions": [5], "tags": {"a": "b"},
        "attachments": 6, "boundaries": 7}"#,
    );
    assert_survives::<PolicyVersion>(r#"{"text": "{}", "createdUnixMs": 1}"#);
    assert_survives::<OpenIdProvider>(
        r#"{"createdUnixMs": 1, "url": "u", "clientIds": ["c"], "thumbprints": ["t"], "tags": {"a": "b"}}"#,
    );
    assert_survives::<AccessKey>(
        r#"{"account": "a", "user": ["u", "i"], "sealedSecret": "s", "secretVersion": 1, "createdUnixMs": 2,
        "expiresUnixMs": 3, "isDisabled": true, "policy": "{}", "name": "n", "description": "d"}"#,
    );
    assert_survives::<AccessKey>(
        r#"{"account": "a", "user": null, "sealedSecret": "s", "secretVersion": 1, "createdUnixMs": 2, "name": "n",
        "expiresUnixMs": null, "isDisabled": true, "isDisabledByOwner": true, "policy": null, "description": "d"}"#,
    );
    assert_survives::<AccessKey>(
        r#"{"account": "a", "user": null, "sealedSecret": "s", "secretVersion": 1, "createdUnixMs": 2, "name": "n",
        "expiresUnixMs": null, "isDisabled": true, "isDisabledEverywhere": true, "policy": null, "description": "d"}"#,
    );
    assert_survives::<Link>(
        r#"{"account": "a", "owner": "o", "creator": "c", "accessKey": "k", "keyVersion": 1, "isOfSession": true,
        "issuedUnixMs": 2, "bucket": "b", "bucketId": "i", "bucketBirth": "s", "key": "k", "createdUnixMs": 3,
        "expiresUnixMs": 4, "sealedSecret": "s", "secretVersion": 1}"#,
    );
    assert_survives::<Link>(
        r#"{"account": "a", "owner": "o", "creator": "c", "accessKey": "k", "keyVersion": 1, "isOfSession": false,
        "issuedUnixMs": null, "bucket": "suspended:content:b", "bucketId": "i", "bucketBirth": "s", "key": "k",
        "createdUnixMs": 3, "expiresUnixMs": 4, "sealedSecret": "s", "secretVersion": 1,
        "content": {"etag": "e-1", "modifiedUnixMs": 5}}"#,
    );
    assert_survives::<Person>(
        r#"{"id": "i", "seenUnixMs": 1, "revokedUnixMs": 2, "keys": ["k"],
        "profile": {"provider": "p", "subject": "s", "audience": "a", "policies": ["p"], "groups": ["g"],
        "claims": [["a", "b"]], "conditions": [["c", "d"]], "issuedUnixSeconds": 3}}"#,
    );
    assert_survives::<TokenFacts>(
        r#"{"issuedUnixSeconds": 1, "policyClaim": "p", "groupClaim": "g", "trustsGroups": true,
        "claims": {"a": ["b"]}, "isPartial": true, "elsewhere": ["e"]}"#,
    );
}
