//! Tests the requests that the admin API shows live.

use crate::access::user;
use crate::client::Request;
use crate::fixture::with_bucket;
use buckets_admin_api::{LiveRequests, REQUESTS_PATH};

#[test]
fn a_request_is_found_by_its_error_code_and_has_the_message() {
    with_bucket(|_, mut root| async move {
        let watch = format!("{REQUESTS_PATH}?filter=%7B%22text%22%3A%22suchkey%22%7D");
        root.get(&watch).await.expect(200);
        root.get("/bucket").await.expect(200);
        let failed = root.get("/bucket/missing").await.expect_error(404, "NoSuchKey");
        let traced: LiveRequests = serde_json::from_slice(&root.get(&watch).await.expect(200).body).unwrap();
        assert_eq!(traced.requests.len(), 1, "{:?}", traced.requests);
        let request = &traced.requests[0];
        assert_eq!(failed.header("x-amz-request-id"), Some(request.request_id.as_str()));
        assert_eq!(request.other["errorMessage"], failed.element("Message").unwrap());
    });
}

#[test]
fn a_wrong_secret_and_a_key_that_was_not_deleted_are_found_by_name_and_by_status() {
    with_bucket(|fixture, mut root| async move {
        let mut alice = user(&fixture, "alice", &["readonly"]).await;
        let filters = [
            "%22text%22%3A%22403%22",
            "%22text%22%3A%22alice%22",
            "%22errors%22%3Atrue",
            "%22text%22%3A%22kept%22",
        ];
        let watches = filters.map(|filter| format!("{REQUESTS_PATH}?filter=%7B{filter}%7D"));
        for watch in &watches {
            root.get(watch).await.expect(200);
        }
        root.get("/bucket").await.expect(200);
        fixture.client_of("alice", "wrong secret").await.get("/bucket/kept").await.expect(403);
        let body = "<Delete><Object><Key>kept</Key></Object></Delete>";
        let md5 = "v6AlUCiJRY2+bWDc6BQpTA==";
        alice
            .send(Request::new("POST", "/bucket?delete").header("content-md5", md5).body(body))
            .await
            .expect(200);
        for watch in &watches {
            let traced: LiveRequests =
                serde_json::from_slice(&root.get(watch).await.expect(200).body).unwrap();
            let errors: Vec<_> = traced.requests.iter().map(|request| request.error.as_deref()).collect();
            assert_eq!(errors, [Some("SignatureDoesNotMatch"), Some("AccessDenied")], "{watch}");
        }
    });
}
