//! The parser handles any text without panicking, and a document that it accepts is accepted again when its
//! text is parsed again.

use buckets_policy::{
    Action, BUILTIN_POLICIES, ConditionKey, Context, Decision, Document, Effort, Identity, IdentityKind,
    Policies, PolicyError, PolicyKind, PolicyRef, Principal, Problem, Reason, Request, Resource,
    StatementRef, Value, builtin_policy, decide,
};
use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_oneof, proptest};
use std::cell::Cell;
use std::net::IpAddr;

const KINDS: [PolicyKind<'_>; 4] =
    [PolicyKind::Identity, PolicyKind::Session, PolicyKind::Bucket("b"), PolicyKind::Trust];

/// Parses `text` as each kind of policy. An accepted document must be equal when its text is parsed again,
/// and must decide requests without panicking.
fn check(text: &str) {
    let identity = Identity {
        kind: IdentityKind::User,
        account: "111122223333".to_owned(),
        canonical_id: String::new(),
        arn: "arn:aws:iam::111122223333:user/alice".to_owned(),
        source_arn: None,
        source_id: None,
        id: "AIDA".to_owned(),
        user_name: Some("alice".to_owned()),
        tags: Vec::new(),
        keys: Vec::new(),
    };
    for kind in KINDS {
        let Ok(document) = Document::parse(text, kind) else { continue };
        assert_eq!(document.text(), text);
        assert_eq!(Document::parse(document.text(), kind).as_ref(), Ok(&document));
        document.is_public();
        for (principal, key) in [(Principal::Anonymous, "a/b"), (Principal::Identity(&identity), "ä*?")] {
            let request = Request {
                principal,
                action: Action::GetObject,
                resource: Resource::Object { bucket: "b", key },
                resource_account: "111122223333",
                time_millis: 0,
                source_ip: Some(IpAddr::from([127, 0, 0, 1])),
                is_tls: false,
                context: &(),
                effort: &Effort::default(),
            };
            decide(&request, &Policies { resource: Some(&document), ..Policies::default() });
        }
    }
}

/// Generates one of `texts`, or occasionally a short random text.
fn text_of(texts: &'static [&'static str]) -> impl Strategy<Value = String> {
    prop_oneof![
        20 => proptest::sample::select(texts).prop_map(str::to_owned),
        1 => "[\"\\[\\]{}:,*?$a-z0-9 ]{0,12}",
    ]
}

/// Statements that are often valid.
fn statement() -> impl Strategy<Value = String> {
    let principal = text_of(&["", r#""Principal": "*","#, r#""Principal": {"AWS": "111122223333"},"#]);
    let effect = text_of(&[r#""Effect": "Allow","#, r#""Effect": "Deny","#]);
    let action = text_of(&[
        r#""Action": "*","#,
        r#""Action": ["s3:*", "s3:Get*"],"#,
        r#""NotAction": "s3:Put?bject","#,
    ]);
    let resource = text_of(&[
        r#""Resource": "*""#,
        r#""Resource": ["arn:aws:s3:::b", "arn:aws:s3:::b/*"]"#,
        r#""NotResource": "arn:aws:s3:::b/${aws:username, 'x'}/*?${*}*""#,
    ]);
    let condition = text_of(&[
        "",
        r#","Condition": {"StringLike": {"aws:UserAgent": ["*a*", "${aws:userid}"]}}"#,
        r#","Condition": {"ForAnyValue:ArnLike": {"aws:PrincipalArn": "arn:*:user/*"}, "Null": {"aws:Referer": true}}"#,
        r#","Condition": {"NotIpAddressIfExists": {"aws:SourceIp": ["10.0.0.0/8", "::1"]}}"#,
    ]);
    (principal, effect, action, resource, condition).prop_map(
        |(principal, effect, action, resource, condition)| {
            format!("{{{principal}{effect}{action}{resource}{condition}}}")
        },
    )
}

proptest! {
    #[test]
    fn any_text_is_taken_or_refused(text in ".{0,60}") {
        check(&text);
        check(&format!("{{{text}}}"));
    }

    #[test]
    fn accepted_documents_are_stable(
        version in text_of(&["", r#""Version": "2012-10-17","#, r#""Version": "2008-10-17","#]),
        statements in vec(statement(), 0..4),
    ) {
        check(&format!("{{{version}\"Statement\": [{}]}}", statements.join(",")));
    }

    #[test]
    fn a_changed_byte_breaks_nothing(
        name in proptest::sample::select(BUILTIN_POLICIES),
        at in any::<proptest::sample::Index>(),
        byte in prop_oneof![Just(b'"'), Just(b'*'), Just(b'{'), Just(b','), 32..127_u8],
    ) {
        let mut text = name.1.as_bytes().to_vec();
        let at = at.index(text.len());
        text[at] = byte;
        check(&String::from_utf8(text).unwrap());
    }
}

#[test]
fn builtin_policies_are_valid() {
    assert!(
        BUILTIN_POLICIES.iter().all(|(name, text)| builtin_policy(name).is_some_and(|it| it.text() == *text))
    );
    assert!(builtin_policy("root").is_none());
}

#[test]
fn long_documents_are_refused_before_they_are_parsed() {
    let invalid = format!("{{\"{}", "a".repeat(21_000));
    for kind in KINDS {
        let problem = Document::parse(&invalid, kind).unwrap_err().problem;
        assert!(
            matches!(problem, Problem::PolicyTooLarge(_) | Problem::BucketPolicyTooLarge(_)),
            "{problem}"
        );
    }
}

/// Decides an anonymous request to read an object of bucket `b`.
fn decide_by_bucket(document: &Document, context: &dyn Context, effort: &Effort) -> Decision {
    let request = Request {
        principal: Principal::Anonymous,
        action: Action::GetObject,
        resource: Resource::Object { bucket: "b", key: "k" },
        resource_account: "111122223333",
        time_millis: 0,
        source_ip: Some(IpAddr::from([127, 0, 0, 1])),
        is_tls: false,
        context,
        effort,
    };
    decide(&request, &Policies { resource: Some(document), ..Policies::default() })
}

fn bucket_policy(effect: &str, condition: &str) -> Result<Document, PolicyError> {
    let text = format!(
        r#"{{"Statement": {{"Effect": "{effect}", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::b/*",
            "Condition": {condition}}}}}"#
    );
    Document::parse(&text, PolicyKind::Bucket("b"))
}

/// Without this limit, a user who writes policies and sends requests could keep a core busy for seconds.
#[test]
fn comparisons_that_take_too_long_deny_the_request() {
    let agents = vec![format!("\"*{}b\"", "?".repeat(100)); 180].join(",");
    let condition = format!(r#"{{"StringNotLike": {{"aws:UserAgent": [{agents}]}}}}"#);
    let key = ConditionKey::parse("aws:UserAgent").unwrap();
    let decide_for = |effect: &str, agent: &str, effort: &Effort| {
        let context = vec![(key.clone(), agent.to_owned())];
        decide_by_bucket(&bucket_policy(effect, &condition).unwrap(), &context, effort)
    };
    let allowed = Decision::Allowed { by: FIRST_OF_BUCKET };
    let takes_too_long = Decision::Denied { by: Reason::TooManyWildcards };
    let short = "a".repeat(20);
    let long = "a".repeat(4096);
    for (effect, agent, expected) in
        [("Allow", &short, allowed), ("Allow", &long, takes_too_long), ("Deny", &long, takes_too_long)]
    {
        assert_eq!(decide_for(effect, agent, &Effort::default()), expected);
    }
    // Decisions that share one `Effort` also share its limit. Cheap decisions still succeed after the limit
    // is used up.
    let shared = Effort::default();
    let decisions: Vec<_> = (0..100).map(|_| decide_for("Allow", &short, &shared)).collect();
    assert_eq!((decisions[0], decisions[99]), (allowed, takes_too_long));
    assert_eq!(decide_for("Allow", "a", &shared), allowed);
}

/// Each value is found by counting from the first value, so the work grows quadratically with the number of
/// values.
#[test]
fn many_values_of_a_key_deny_the_request() {
    let policy = bucket_policy("Allow", r#"{"ForAllValues:StringEquals": {"aws:CalledVia": "a"}}"#).unwrap();
    let key = ConditionKey::parse("aws:CalledVia").unwrap();
    let decide_for =
        |count| decide_by_bucket(&policy, &vec![(key.clone(), "a".to_owned()); count], &Effort::default());
    assert_eq!(decide_for(500), Decision::Allowed { by: FIRST_OF_BUCKET });
    assert_eq!(decide_for(20_000), Decision::Denied { by: Reason::TooManyWildcards });
}

#[test]
fn each_comparison_of_two_long_lists_counts() {
    let key = ConditionKey::parse("aws:CalledVia").unwrap();
    let values = vec![r#""1""#; 3000].join(",");
    for operator in ["StringNotEquals", "StringNotEqualsIgnoreCase", "NumericNotEquals", "DateNotEquals"] {
        let condition = format!(r#"{{"ForAllValues:{operator}": {{"aws:CalledVia": [{values}]}}}}"#);
        let policy = bucket_policy("Allow", &condition).unwrap();
        let decide_for = |count| {
            decide_by_bucket(&policy, &vec![(key.clone(), "2".to_owned()); count], &Effort::default())
        };
        assert_eq!(decide_for(50), Decision::Allowed { by: FIRST_OF_BUCKET }, "{operator}");
        assert_eq!(decide_for(1000), Decision::Denied { by: Reason::TooManyWildcards }, "{operator}");
    }
}

/// Each decision would take a minute if the whole header were read for each text of the policy.
#[test]
fn long_headers_are_compared_up_to_the_first_difference() {
    let agents = r#""é","#.repeat(3000);
    let condition = format!(r#"{{"StringEqualsIgnoreCase": {{"aws:UserAgent": [{agents}"é"]}}}}"#);
    let policy = bucket_policy("Allow", &condition).unwrap();
    let context = vec![(ConditionKey::parse("aws:UserAgent").unwrap(), "Ä".repeat(1_000_000))];
    for _ in 0..20 {
        assert!(!decide_by_bucket(&policy, &context, &Effort::default()).is_allowed());
    }
}

#[test]
fn long_texts_after_a_star_count_by_their_length() {
    let condition = format!(r#"{{"StringNotLike": {{"aws:UserAgent": "*{}b"}}}}"#, "a".repeat(16_000));
    let policy = bucket_policy("Allow", &condition).unwrap();
    let key = ConditionKey::parse("aws:UserAgent").unwrap();
    let decide_for =
        |bytes| decide_by_bucket(&policy, &vec![(key.clone(), "a".repeat(bytes))], &Effort::default());
    assert_eq!(decide_for(1000), Decision::Allowed { by: FIRST_OF_BUCKET });
    assert_eq!(decide_for(30_000), Decision::Denied { by: Reason::TooManyWildcards });
}

/// A context that returns the same text for every key, and counts how often the text is read.
struct CountedText {
    text: String,
    reads: Cell<usize>,
}

impl Context for CountedText {
    fn value(&self, _: &ConditionKey, nth: usize) -> Option<Value<'_>> {
        self.reads.set(self.reads.get() + usize::from(nth == 0));
        (nth == 0).then_some(Value::Text(&self.text))
    }
}

#[test]
fn variables_are_not_read_after_the_effort_is_used_up() {
    let texts = vec![r#""x${aws:Referer}""#; 1000].join(",");
    let text = format!(
        r#"{{"Version": "2012-10-17", "Statement": {{"Effect": "Allow", "Principal": "*", "Action": "s3:*",
            "Resource": "arn:aws:s3:::b/*", "Condition": {{"StringNotEqualsIgnoreCase": {{"aws:Referer": [{texts}]}}}}}}}}"#
    );
    let policy = Document::parse(&text, PolicyKind::Bucket("b")).unwrap();
    let context = CountedText { text: "a".repeat(30_000), reads: Cell::new(0) };
    let decision = decide_by_bucket(&policy, &context, &Effort::default());
    assert_eq!(decision, Decision::Denied { by: Reason::TooManyWildcards });
    assert!(context.reads.get() < 500, "{} reads", context.reads.get());
}

const FIRST_OF_BUCKET: Reason = Reason::Statement(StatementRef { policy: PolicyRef::Resource, number: 1 });
