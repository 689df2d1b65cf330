//! Tests the list of renames with which a backup finds the objects that its listings have missed.

use crate::client::Request;
use crate::fixture::Machines;
use buckets_env::sim::sweep;
use buckets_ring::coding::Coding;
use buckets_s3_core::server::Options;

#[test]
fn each_rename_is_listed_once_in_pages_and_after_a_crash() {
    const RENAMES: usize = 1200;
    sweep(0..2, |seed| {
        let machines = Machines::new(seed, Coding::new(1, 1).unwrap());
        let fixture = machines.start(Options::default());
        machines.run(async {
            let mut client = fixture.client().await;
            client.put("/bucket", "").await.expect(200);
            client.put("/bucket/0", "content").await.expect(200);
            for number in 1..=RENAMES {
                let rename = Request::new("PUT", &format!("/bucket/{number}?renameObject"));
                client
                    .send(rename.header("x-amz-rename-source", &(number - 1).to_string()))
                    .await
                    .expect(200);
            }
        });
        machines.server_node.crash();
        let fixture = machines.start(Options::default());
        machines.run(async {
            let mut found = Vec::new();
            let mut from = None;
            let mut pages = 0;
            while pages == 0 || from.is_some() {
                let (renames, next) = fixture.store.recent_renames(from).await.unwrap();
                found.extend(
                    renames.iter().map(|rename| (rename.from.parse().unwrap(), rename.to.parse().unwrap())),
                );
                (from, pages) = (next, pages + 1);
            }
            found.sort_unstable();
            assert_eq!(found, Vec::from_iter((1..=RENAMES).map(|number| (number - 1, number))));
            assert!(pages > 1);
        });
    });
}
