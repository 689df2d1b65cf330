//! A key that an administrator has disabled is enabled only by an administrator.

use crate::access::{identities, user_with};
use crate::client::{Client, Reply};
use crate::fixture::{Fixture, with_bucket};
use serde_json::json;

const SECRET: &str = "secret-of-key";

async fn set_status(owner: &mut Client, status: &str) -> Reply {
    owner
        .query(
            "iam",
            "UpdateAccessKey",
            &[("AccessKeyId", "job"), ("Status", status), ("SelfService", "true")],
        )
        .await
}

async fn works(fixture: &Fixture) -> bool {
    fixture.client_of("job", SECRET).await.get("/bucket").await.status == 200
}

#[test]
fn an_owner_enables_only_what_the_owner_has_disabled() {
    for (actions, is_administrator) in [
        (json!(["s3:*"]), false),
        (json!(["s3:*", "iam:UpdateAccessKey"]), false),
        (json!(["s3:*", "admin:UpdateServiceAccount"]), true),
    ] {
        let statements = &json!([{ "Effect": "Allow", "Action": actions, "Resource": "*" }]);
        with_bucket(|fixture, _| async move {
            let mut owner = user_with(&fixture, "alice", statements).await;
            let add = json!({ "addKey": { "user": "alice", "accessKey": "job", "secretKey": SECRET } });
            identities(&fixture, add).await;
            let enable = |is_enabled| json!({ "enableKey": { "accessKey": "job", "isEnabled": is_enabled } });

            set_status(&mut owner, "Inactive").await.expect(200);
            assert!(!works(&fixture).await);
            set_status(&mut owner, "Active").await.expect(200);
            assert!(works(&fixture).await);

            // The owner gains nothing by disabling the key before or after the administrator does.
            set_status(&mut owner, "Inactive").await.expect(200);
            identities(&fixture, enable(false)).await;
            set_status(&mut owner, "Inactive").await.expect(200);
            let reply = set_status(&mut owner, "Active").await;
            assert_eq!(works(&fixture).await, is_administrator, "{statements}");
            if !is_administrator {
                assert!(reply.expect_error(403, "AccessDenied").text().contains("only an administrator"));
                // Otherwise the owner could create the key again with the same secret.
                let removal = [("AccessKeyId", "job"), ("SelfService", "true")];
                owner.query("iam", "DeleteAccessKey", &removal).await.expect_error(403, "AccessDenied");
            }
            identities(&fixture, enable(true)).await;
            assert!(works(&fixture).await);
        });
    }
}
