//! What a target refuses shows in the status, and holds up little else.

use super::both_ways::{errors, one_way, permit, settle};
use buckets_env::sim::sweep;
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
    const REFUSED: u64 = 900;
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

        // The others come before it in the queue, and stay refused.
        permit(&world, &denying(&["drafts/"]));
        let has_arrived = |_| {
            world.wait(5000);
            world.get(1, "/bucket/late").status == 200
        };
        assert!((0..30).any(has_arrived), "seed {seed}");

        permit(&world, &denying(&["nothing"]));
        settle(&world);
        assert_eq!(errors(&world), [0, 0]);
        assert_eq!(world.get(1, "/bucket?prefix=drafts/").elements("Key").len() as u64, REFUSED);
    });
}
