//! Tests what the root user of the default account is told about the buckets of other accounts.

use crate::access::{account, anonymous, user};
use crate::client::Request;
use crate::fixture::with_server;
use serde_json::json;

#[test]
fn only_root_learns_that_a_bucket_is_closed_because_of_its_account() {
    with_server(|fixture| async move {
        let (id, mut red) = account(&fixture, "red").await;
        red.put("/red-data", "").await.expect(200);
        let mut root = fixture.client().await;
        root.put("/own", "").await.expect(200);
        let mut others =
            [account(&fixture, "blue").await.1, user(&fixture, "admin", &["consoleAdmin"]).await];
        let admin = |path: &str, body: serde_json::Value| {
            Request::new("POST", &format!("/buckets/admin/v1/{path}")).body(body.to_string())
        };
        let take = admin("buckets/snapshots?bucket=red-data", json!({ "take": { "name": "past" } }));
        red.send(take).await.expect(200);
        let requests = || {
            let task =
                json!({ "action": { "delete": {} }, "objects": { "bucket": "red-data", "prefix": "" } });
            [
                Request::new("GET", "/red-data"),
                Request::new("GET", "/red-data?policy"),
                Request::new("GET", "/red-data?lifecycle"),
                Request::new("GET", "/red-data--snapshot-past"),
                Request::new("DELETE", "/red-data/key"),
                Request::new("PUT", "/own/copy").header("x-amz-copy-source", "red-data/key"),
                admin("buckets/folder-usage", json!({ "bucket": "red-data", "prefix": "", "top": 1 })),
                admin("buckets/snapshots?bucket=red-data", json!({ "take": { "name": "past" } })),
                admin("batch-jobs", json!({ "start": task })),
                admin("links", json!({ "bucket": "red-data", "key": "" })),
            ]
        };
        for request in requests() {
            let target = request.target.clone();
            let told = root.send(request).await.text();
            assert!(told.contains(&format!("account red ({id})")), "{target}: {told}");
            assert!(told.contains("`bucketsctl key add --account red`"), "{target}: {told}");
        }
        for client in &mut others {
            for request in requests() {
                let reply = client.send(request).await;
                assert!(reply.status >= 400 && !reply.text().contains(&id), "{}", reply.text());
            }
        }
        assert!(!anonymous(&fixture, "GET", "/red-data", "").await.expect(403).text().contains(&id));
    });
}
