//! Helpers for every way to authenticate a request. Each sender that can have a policy gets the policy
//! `probe`.

use crate::access::{IDENTITIES, account, anonymous, identities, policy_of, put_policy, user};
use crate::batch;
use crate::browsers::{form, signed_by};
use crate::client::{Client, Reply, Request};
use crate::fixture::{ACCESS_KEY, Fixture, SECRET_KEY, with_options};
use crate::sts::{allow, trust};
use buckets_identity::{
    AuthorizationRequest, CLAIMS, Credentials, IdentityProviders, ProviderSettings, SignInError,
    SignInMethods, SignInResult, SignedIn,
};
use buckets_s3_core::server::Options;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub const PROVIDER: &str = "arn:aws:iam::000000000000:oidc-provider/id.example.com";

/// A fake OpenID provider and LDAP directory, because the simulator cannot reach real ones. The token or
/// password is a space-separated list of groups. In a token, `~` marks a group that the provider is not
/// trusted to assert.
#[derive(Debug, Default)]
struct Providers {
    /// The user of the last LDAP sign-in, which `describe_user` returns.
    described: Mutex<Option<SignedIn>>,
}

impl IdentityProviders for Providers {
    fn sign_in(&self, credentials: Credentials, answer: Box<dyn FnOnce(SignInResult) + Send>) {
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let who = SignedIn {
            subject: "anna".to_owned(),
            policies: vec!["probe".to_owned()],
            ..SignedIn::default()
        };
        let who = match credentials {
            Credentials::LdapPassword { password, .. } => SignedIn {
                provider: "ldap".to_owned(),
                groups: password.split(' ').chain(["uid=anna,dc=org"]).map(str::to_owned).collect(),
                claims: vec![pair("ldap:user", "uid=anna,dc=org"), pair("ldap:username", "anna")],
                ..who
            },
            Credentials::WebIdentityToken { token, .. } => {
                let others =
                    ["amr", "email", "oaud", "team"].map(|claim| pair(claim, &format!("her-{claim}")));
                let of_group = |group: &str| match group.strip_prefix('~') {
                    Some(group) => pair("groups", group),
                    None => pair("jwt:groups", group),
                };
                let of_claim = |claim| pair(&format!("jwt:{claim}"), &format!("her-{claim}"));
                SignedIn {
                    provider: "id.example.com".to_owned(),
                    audience: "store".to_owned(),
                    claims: CLAIMS.into_iter().map(of_claim).chain([pair("jwt:aud", "second")]).collect(),
                    token_claims: token.split(' ').map(of_group).chain(others).collect(),
                    ..who
                }
            }
            Credentials::AuthorizationCode { .. } => unreachable!("no test has a browser"),
        };
        if who.provider == "ldap" {
            *self.described.lock().unwrap() = Some(who.clone());
        }
        answer(Ok(who));
    }

    fn describe_user(
        &self,
        _: String,
        answer: Box<dyn FnOnce(Result<Option<SignedIn>, SignInError>) + Send>,
    ) {
        answer(Ok(self.described.lock().unwrap().clone()));
    }

    fn methods(&self) -> SignInMethods {
        SignInMethods::default()
    }

    fn settings(&self, _: &str) -> Vec<ProviderSettings> {
        Vec::new()
    }

    fn authorization_url(
        &self,
        _: AuthorizationRequest,
        answer: Box<dyn FnOnce(Result<String, SignInError>) + Send>,
    ) {
        answer(Err(SignInError::NotConfigured));
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    Anonymous,
    Root,
    /// A session of root whose session policy is `probe`.
    LimitedRoot,
    /// The root user of another account, assumed by the root user of the default account.
    AssumedRoot,
    User,
    ServiceAccount,
    Presigned,
    PresignedVersion2,
    Form,
    BatchJob,
    /// GetSessionToken, which the console uses.
    SessionToken,
    /// AssumeRole without a role.
    OwnSession,
    FederationToken,
    Role,
    ChainedRole,
    OpenId,
    ClientGrants,
    OpenIdRole,
    /// A further role that the session of `OpenIdRole` has assumed.
    OpenIdChainedRole,
    /// A job that the session of `OpenIdRole` has started.
    OpenIdBatchJob,
    Ldap,
    /// A permanent access key created by the `OpenId` session. `LdapKey` is the equivalent for the `Ldap`
    /// session.
    OpenIdKey,
    LdapKey,
}

#[derive(Clone)]
pub struct Keys {
    pub access: String,
    pub secret: String,
    token: Option<String>,
}

impl Keys {
    fn lasting(access: &str, secret: &str) -> Keys {
        Keys { access: access.to_owned(), secret: secret.to_owned(), token: None }
    }

    pub fn of_json(json: &Value) -> Keys {
        let text = |name: &str| json[name].as_str().map(str::to_owned);
        Keys {
            access: text("accessKey").unwrap(),
            secret: text("secretKey").unwrap(),
            token: text("sessionToken"),
        }
    }

    pub fn of_reply(reply: Reply) -> Keys {
        let reply = reply.expect(200);
        let text = |name: &str| reply.element(name).unwrap();
        Keys {
            access: text("AccessKeyId"),
            secret: text("SecretAccessKey"),
            token: Some(text("SessionToken")),
        }
    }

    pub async fn client(&self, fixture: &Fixture) -> Client {
        let mut client = fixture.client_of(&self.access, &self.secret).await;
        client.session_token = self.token.clone();
        client
    }

    pub async fn sts(&self, fixture: &Fixture, action: &str, parameters: &[(&str, &str)]) -> Reply {
        self.client(fixture).await.query("sts", action, parameters).await
    }

    /// Creates a permanent access key for the holder of these keys.
    pub async fn add_key(&self, fixture: &Fixture) -> Keys {
        let reply = self.client(fixture).await.post(IDENTITIES, r#"{"addKey":{}}"#).await.expect(200);
        Keys::of_json(&serde_json::from_slice(&reply.body).unwrap())
    }

    pub async fn assume(&self, fixture: &Fixture, role: &str) -> Reply {
        let arn = format!("arn:aws:iam::000000000000:role/{role}");
        self.sts(fixture, "AssumeRole", &[("RoleArn", &arn), ("RoleSessionName", "session")]).await
    }
}

/// Signs in with `AssumeRoleWith{action}`. `groups` are separated by spaces.
pub async fn sign_in(fixture: &Fixture, action: &str, groups: &str, role: Option<&str>) -> Reply {
    let role =
        role.map(|name| format!("&RoleSessionName=session&RoleArn=arn:aws:iam::000000000000:role/{name}"));
    sign_in_with(fixture, action, groups, &role.unwrap_or_default()).await
}

/// Signs in like `sign_in`, and appends `more` to the form. Each parameter in `more` starts with `&`.
pub async fn sign_in_with(fixture: &Fixture, action: &str, groups: &str, more: &str) -> Reply {
    let groups = groups.replace('=', "%3D").replace(' ', "%20");
    let proof = match action {
        "LDAPIdentity" => "LDAPUsername=anna&LDAPPassword",
        "ClientGrants" => "Token",
        _ => "WebIdentityToken",
    };
    let body = format!("Action=AssumeRoleWith{action}&Version=2011-06-15&{proof}={groups}{more}");
    let head = "POST / HTTP/1.1\r\nHost: h\r\nContent-Type: application/x-www-form-urlencoded";
    raw(fixture, "POST", format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len())).await
}

async fn raw(fixture: &Fixture, method: &str, request: String) -> Reply {
    let mut client = fixture.client().await;
    client.write(request).await;
    client.reply(method).await
}

/// Replaces the policy `probe` with a statement that allows everything, followed by the statements in
/// `further`.
pub async fn set_probe(fixture: &Fixture, further: &[Value]) {
    let everything = json!({ "Effect": "Allow", "Action": "*", "Resource": "*" });
    put_policy(fixture, "probe", [&[everything], further].concat()).await;
}

/// Replaces the trust policy of the role `guarded`, so that everybody may assume the role unless the
/// statement `denial` applies.
pub async fn set_guard(fixture: &Fixture, denial: Value) -> Reply {
    let everybody = json!({ "Effect": "Allow", "Principal": "*", "Action": "sts:*" });
    let parameters = [("RoleName", "guarded"), ("PolicyDocument", &policy_of([everybody, denial]))];
    fixture.client().await.query("iam", "UpdateAssumeRolePolicy", &parameters).await
}

/// Runs `test` on a server that has the object `/bucket/key` and the policy `probe`. The policy is attached
/// to the group `staff` and to the roles `first`, `second` and `guarded`.
pub fn with_providers<F: Future<Output = ()>>(test: impl Fn(Fixture) -> F) {
    let options = Options { identity_providers: Some(Arc::new(Providers::default())), ..Options::default() };
    with_options(0, options, async |fixture| {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        root.put("/bucket/key", "").await.expect(200);
        set_probe(&fixture, &[]).await;
        let probe = ("PolicyArn", "arn:aws:iam::000000000000:policy/probe");
        root.query("iam", "CreateGroup", &[("GroupName", "staff")]).await.expect(200);
        root.query("iam", "AttachGroupPolicy", &[("GroupName", "staff"), probe]).await.expect(200);
        let trust = trust("*").replace("sts:AssumeRole", "sts:*");
        for name in ["first", "second", "guarded"] {
            let tag = [("Tags.member.1.Key", "team"), ("Tags.member.1.Value", name)];
            let role = [("RoleName", name), ("AssumeRolePolicyDocument", &trust), tag[0], tag[1]];
            root.query("iam", "CreateRole", &role).await.expect(200);
            root.query("iam", "AttachRolePolicy", &[("RoleName", name), probe]).await.expect(200);
        }
        test(fixture).await;
    });
}

/// Returns credentials for every `Way`.
pub async fn all(fixture: &Fixture) -> Vec<(Way, Keys)> {
    let root = Keys::lasting(ACCESS_KEY, SECRET_KEY);
    let alice = Keys::lasting("alice", "secret-of-user");
    user(fixture, "alice", &[]).await;
    identities(fixture, json!({ "addToGroup": { "group": "staff", "users": ["alice"] } })).await;
    let tag = [("UserName", "alice"), ("Tags.member.1.Key", "team"), ("Tags.member.1.Value", "blue")];
    fixture.client().await.query("iam", "TagUser", &tag).await.expect(200);
    account(fixture, "tenant").await;
    let assumed = fixture
        .client()
        .await
        .post(IDENTITIES, json!({ "assumeRoot": { "account": "tenant" } }).to_string())
        .await;
    let key = identities(fixture, json!({ "addKey": { "user": "alice", "policy": allow("*", "*") } })).await;
    let probe = [("PolicyArns.member.1.arn", "arn:aws:iam::000000000000:policy/probe")];
    let role = Keys::of_reply(alice.assume(fixture, "first").await);
    let web_role = Keys::of_reply(sign_in(fixture, "WebIdentity", "outside other", Some("first")).await);
    let mut all = vec![
        (Way::LimitedRoot, Keys::of_reply(root.sts(fixture, "AssumeRole", &probe).await)),
        (Way::AssumedRoot, Keys::of_json(&serde_json::from_slice(&assumed.body).unwrap())),
        (Way::ServiceAccount, Keys::of_json(&key)),
        (Way::SessionToken, Keys::of_reply(alice.sts(fixture, "GetSessionToken", &[]).await)),
        (Way::OwnSession, Keys::of_reply(alice.sts(fixture, "AssumeRole", &[]).await)),
        (
            Way::FederationToken,
            Keys::of_reply(alice.sts(fixture, "GetFederationToken", &[("Name", "guest"), probe[0]]).await),
        ),
        (Way::ChainedRole, Keys::of_reply(role.assume(fixture, "second").await)),
        (Way::OpenId, Keys::of_reply(sign_in(fixture, "WebIdentity", "outside other", None).await)),
        (Way::ClientGrants, Keys::of_reply(sign_in(fixture, "ClientGrants", "outside other", None).await)),
        (Way::OpenIdChainedRole, Keys::of_reply(web_role.assume(fixture, "second").await)),
        (
            Way::Ldap,
            Keys::of_reply(sign_in(fixture, "LDAPIdentity", "staff outside CN=outside,DC=org", None).await),
        ),
        (Way::Role, role),
    ];
    for (of_session, of_key) in [(Way::OpenId, Way::OpenIdKey), (Way::Ldap, Way::LdapKey)] {
        let (_, session) = all.iter().find(|(way, _)| *way == of_session).unwrap();
        all.push((of_key, session.add_key(fixture).await));
    }
    all.extend([Way::Anonymous, Way::Root].map(|way| (way, root.clone())));
    all.extend([Way::OpenIdRole, Way::OpenIdBatchJob].map(|way| (way, web_role.clone())));
    all.extend(
        [Way::User, Way::Presigned, Way::PresignedVersion2, Way::Form, Way::BatchJob]
            .map(|way| (way, alice.clone())),
    );
    all
}

impl Way {
    /// Returns whether requests of this kind are sent by a [`Client`], with the signature in a header.
    pub fn signs_headers(self) -> bool {
        let others = [
            Way::Anonymous,
            Way::Presigned,
            Way::PresignedVersion2,
            Way::Form,
            Way::BatchJob,
            Way::OpenIdBatchJob,
        ];
        !others.contains(&self)
    }

    /// Returns whether a sender of this kind is denied access to `/bucket/key`.
    pub async fn is_denied(self, fixture: &Fixture, keys: &Keys) -> bool {
        let mut client = keys.client(fixture).await;
        let presigned = async |target: String| {
            raw(fixture, "GET", format!("GET {target} HTTP/1.1\r\nHost: server:9000\r\n\r\n")).await
        };
        let reply = match self {
            Way::Anonymous => anonymous(fixture, "GET", "/bucket/key", "").await,
            Way::Presigned => presigned(client.presign("GET", "/bucket/key", 60)).await,
            Way::PresignedVersion2 => {
                presigned(client.presign_version_2("GET", "/bucket/key", "/bucket/key", 60)).await
            }
            Way::Form => {
                let conditions =
                    r#"{"bucket":"bucket"},{"key":"key"},["starts-with","$x-amz-credential",""]"#;
                raw(
                    fixture,
                    "POST",
                    form(&signed_by(&keys.access, &keys.secret, &[("key", "key")], conditions), ""),
                )
                .await
            }
            Way::BatchJob | Way::OpenIdBatchJob => return job_fails(fixture, &mut client).await,
            _ => client.send(Request::new("GET", "/bucket/key")).await,
        };
        is_denial(&reply)
    }
}

pub fn is_denial(reply: &Reply) -> bool {
    assert!(reply.status < 300 || reply.text().contains("AccessDenied"), "{} {}", reply.status, reply.text());
    reply.status == 403
}

async fn job_fails(fixture: &Fixture, client: &mut Client) -> bool {
    // A job skips objects written at the moment of its start, so let time pass first.
    fixture.env.sleep(Duration::from_secs(1)).await;
    let objects = json!({ "bucket": "bucket", "prefix": "key" });
    let id =
        batch::start(client, json!({ "action": { "tag": { "tags": { "by": "job" } } }, "objects": objects }))
            .await;
    let job = batch::ended(fixture, &mut fixture.client().await).await;
    assert_eq!(job["id"], id);
    job["failed"] == 1
}
