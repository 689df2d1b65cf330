//! A denial holds under each name that MinIO or AWS has for an action.

use crate::access::{put_policy, user};
use crate::client::Request;
use crate::fixture::{VERSIONED, with_options};
use crate::replication::{RULES, options_with_target};
use serde_json::json;

#[test]
fn a_denial_by_another_name_of_an_action_holds() {
    with_options(0, options_with_target(), async |fixture| {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        root.put("/bucket?versioning", VERSIONED).await.expect(200);
        let everything = json!({ "Effect": "Allow", "Action": "*", "Resource": "*" });
        put_policy(&fixture, "alice", [&everything]).await;
        let mut alice = user(&fixture, "alice", &["alice"]).await;
        let attach = "/minio/admin/v3/set-user-or-group-policy?userOrGroup=alice&policyName=alice";
        for (action, request) in [
            ("s3:HeadBucket", Request::new("HEAD", "/bucket")),
            ("s3:DeleteBucketCors", Request::new("DELETE", "/bucket?cors")),
            ("s3:GetObjectVersionForReplication", Request::new("PUT", "/bucket?replication").body(RULES)),
            ("s3:ResetBucketReplicationState", Request::new("PUT", "/bucket?replication-reset")),
            ("admin:DescribeBatchJob", Request::new("GET", "/buckets/admin/v1/batch-jobs")),
            ("admin:UpdatePolicyAssociation", Request::new("PUT", attach)),
            ("kms:KeyStatus", Request::new("GET", "/minio/kms/v1/key/status")),
        ] {
            put_policy(
                &fixture,
                "alice",
                json!([everything, { "Effect": "Deny", "Action": action, "Resource": "*" }]),
            )
            .await;
            assert_eq!(alice.send(request.clone()).await.status, 403, "{action}");
            put_policy(&fixture, "alice", [&everything]).await;
            let reply = alice.send(request).await;
            assert!(reply.status < 300, "{action}: {}", reply.text());
        }
        let only_listing =
            json!([everything, { "Effect": "Deny", "NotAction": "s3:ListBucket", "Resource": "*" }]);
        put_policy(&fixture, "alice", only_listing).await;
        alice.send(Request::new("HEAD", "/bucket")).await.expect(200);
    });
}
