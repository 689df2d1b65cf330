//! Tests that changes which a target refuses appear in the replication status, and hardly delay other
//! changes.

use super::both_ways::{errors, one_way, permit, settle};
use crate::access::user_with;
use crate::client::Request;
use crate::fixture::{VERSIONED, with_options};
use buckets_env::sim::sweep;
use buckets_s3_core::server::{Compatibility, Options};
use serde_json::{Value, json};

/// Allows everything but writes below these prefixes.
fn denying(prefixes: &[&str]) -> Value {
    let resources: Vec<_> = prefixes.iter().map(|prefix| format!("arn:aws:s3:::bucket/{prefix}*")).collect();
    json!([
        { "Effect": "Allow", "Action": "s3:*", "Resource": "*" },
        { "Effect": "Deny", "Action": "s3:PutObject", "Resource": resources },
    ])
}

#[test]
fn many_refused_keys_delay_no_other_and_each_is_tried_again() {
    const REFUSED: u64 = 600;
    sweep(0..1, |seed| {
        let mut world = one_way(seed, &denying(&["drafts/", "late"]));
        for number in 0..REFUSED {
            world.put(0, &format!("/bucket/drafts/{number}"), "x").expect(200);
        }
        world.put(0, "/bucket/late", "x").expect(200);
        for round in 0..3 {
            if round == 2 {
                world.restart(0);
            }
            let key = format!("/bucket/final/{round}");
            world.put(0, &key, "x").expect(200);
            world.wait(8000);
            assert_eq!(world.get(1, &key).status, 200, "seed {seed}, round {round}");
        }
        assert_eq!(errors(&world), [REFUSED + 1; 2]);

        // The keys under `drafts/` precede `late` in the queue, and are still refused.
        permit(&world, &denying(&["drafts/"]));
        let has_arrived = |_| {
            world.wait(5000);
            world.get(1, "/bucket/late").status == 200
        };
        assert!((0..30).any(has_arrived), "seed {seed}");

        permit(&world, &denying(&["nothing"]));
        settle(&world);
        assert_eq!(errors(&world), [0, 0]);
        assert_eq!(world.get(1, "/bucket?prefix=drafts").expect(200).elements("Key").len() as u64, REFUSED);
    });
}

const TAGS: &str = "<Tagging><TagSet><Tag><Key>state</Key><Value>checked</Value></Tag></TagSet></Tagging>";

#[test]
fn denied_tags_are_an_error_and_give_way_to_the_next_version() {
    sweep(0..2, |seed| {
        let others = json!([{ "Effect": "Allow", "NotAction": "s3:PutObject*Tagging", "Resource": "*" }]);
        let world = one_way(seed, &others);
        let keys = ["/bucket/replaced", "/bucket/kept"];
        for key in keys {
            world.put(0, key, "first").expect(200);
        }
        settle(&world);
        for key in keys {
            world.put(0, &format!("{key}?tagging"), TAGS).expect(200);
        }
        world.wait(25_000);
        assert_eq!(errors(&world), [2, 2]);
        world.put(0, "/bucket/replaced", "second").expect(200);
        world.wait(40_000);
        assert_eq!(world.get(1, "/bucket/replaced").text(), "second");

        permit(&world, &denying(&["nothing"]));
        settle(&world);
        assert_eq!(world.get(1, "/bucket/kept?tagging").elements("Value"), ["checked"]);
        assert_eq!(errors(&world)[1], 1);
    });
}

#[test]
fn with_minios_rules_the_tags_of_a_copy_need_only_the_action_for_replication() {
    for (compatibility, expected) in [(Compatibility::Minio, 200), (Compatibility::Aws, 403)] {
        with_options(0, Options { compatibility, ..Options::default() }, async |fixture| {
            let mut root = fixture.client().await;
            root.put("/bucket", "").await.expect(200);
            root.put("/bucket?versioning", VERSIONED).await.expect(200);
            let written = root.put("/bucket/key", "x").await.expect(200);
            let of_version =
                format!("/bucket/key?tagging&versionId={}", written.header("x-amz-version-id").unwrap());
            let statement = |effect, action| json!({ "Effect": effect, "Action": action, "Resource": "*" });
            let replicates = statement("Allow", "s3:ReplicateTags");
            let mut copier = user_with(&fixture, "copier", [&replicates]).await;
            let mut denied =
                user_with(&fixture, "denied", [&replicates, &statement("Deny", "s3:PutObject*")]).await;
            let mut writer = user_with(&fixture, "writer", [statement("Allow", "s3:PutObject")]).await;
            for target in ["/bucket/key?tagging", of_version.as_str()] {
                let copy =
                    Request::new("PUT", target).header("x-amz-replication-status", "REPLICA").body(TAGS);
                copier.send(copy.clone()).await.expect(expected);
                copier.put(target, TAGS).await.expect(403);
                denied.send(copy.clone()).await.expect(403);
                writer.send(copy).await.expect(403);
            }
        });
    }
}
