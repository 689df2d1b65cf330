//! Tests that whoever may upload into a folder learns how strangers could read the uploads, and nothing more.

use crate::access::{policy_of, user_with};
use crate::client::Client;
use crate::links::{create, create_following, statement, with_files};
use buckets_admin_api::{BUCKET_RIGHTS_PATH, BucketRights};
use buckets_s3_core::server::Options;
use serde_json::json;

async fn rights(client: &mut Client, prefix: &str) -> BucketRights {
    let prefix = prefix.replace('/', "%2F");
    let target = format!("{BUCKET_RIGHTS_PATH}?bucket=bucket&exposure=true&prefix={prefix}");
    serde_json::from_slice(&client.get(&target).await.expect(200).body).unwrap()
}

#[test]
fn only_an_uploader_learns_that_a_folder_is_public() {
    with_files(Options::default(), |fixture, mut root| async move {
        let mut public = statement("Allow", "s3:GetObject", "bucket/docs/sub/*");
        public["Principal"] = json!("*");
        root.put("/bucket?policy", policy_of([public])).await.expect(204);
        let mut writer = user_with(&fixture, "writer", [statement("Allow", "s3:PutObject", "*")]).await;
        for prefix in ["", "docs/", "docs/sub/", "docs/sub/new/"] {
            let found = rights(&mut writer, prefix).await;
            assert!(found.may_be_public && found.public.is_none(), "{prefix}");
        }
        assert!(!rights(&mut writer, "docs/private/").await.may_be_public);
        let mut reader = user_with(&fixture, "reader", [statement("Allow", "s3:GetObject", "*")]).await;
        assert!(!rights(&mut reader, "docs/sub/").await.may_be_public);
    });
}

#[test]
fn an_uploader_learns_the_links_of_others_but_no_hidden_name() {
    with_files(Options::default(), |fixture, mut root| async move {
        create_following(&mut root, "docs/a.txt").await;
        create(&mut root, "docs/sub/", None).await;
        create(&mut root, "docs/private/c.txt", None).await;
        create(&mut root, "docs2/", None).await;
        let upload = statement("Allow", "s3:PutObject", "bucket/docs/*");
        let list = statement("Allow", "s3:ListBucket", "bucket");

        let mut member = user_with(&fixture, "member", [&upload, &list]).await;
        for prefix in ["", "docs/"] {
            let found = rights(&mut member, prefix).await;
            assert_eq!(found.linked_paths, ["docs/a.txt", "docs/sub/"]);
            assert!(!found.has_unnamed_links);
        }
        assert!(rights(&mut member, "docs2/").await.linked_paths.is_empty());

        let mut writer = user_with(&fixture, "writer", [&upload]).await;
        for prefix in ["docs/", "docs/a", "docs/z"] {
            let found = rights(&mut writer, prefix).await;
            assert!(found.linked_paths.is_empty() && found.has_unnamed_links, "{prefix}");
        }
        assert_eq!(rights(&mut writer, "docs/sub/new/").await.linked_paths, ["docs/sub/"]);
        assert!(!rights(&mut writer, "docs/private/").await.has_unnamed_links);
    });
}
