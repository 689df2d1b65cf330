//! Temporary credentials. They are not stored on the server. Instead, the encrypted session token records
//! their owner and their expiry time.

use crate::edit::Edit;
use crate::error::IdentityError;
use crate::names::random_text;
use crate::record::{Records, SessionSecret, get};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Temporary credentials. [`crate::Caller::start_session`] makes them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Session {
    pub access_key: String,
    pub secret_key: String,
    /// When the session began, in Unix milliseconds.
    pub issued_unix_ms: u64,
    pub expires_unix_ms: u64,
    /// The account in which the session acts.
    pub account: String,
    /// The identity whose permissions the session has.
    pub of: SessionOf,
    /// The long-lived access key from which the session descends. The session has that key's limits, and ends
    /// when the key does. `None` for a sign-in through an identity provider.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent_key: Option<String>,
    /// The `secret_version` of the parent key. The session ends if the version changes. The parent key's name
    /// alone is not enough, because anybody can create a key with the name of a removed key. `None` if there
    /// is no parent key, or if the parent key has no record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent_version: Option<u64>,
    /// For sessions that descend from the configured root key, a fingerprint of its secret key. The session
    /// ends if that secret key changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub root_secret: Option<u64>,
    /// From format level 13 on, a token carries this slow hash of `root_secret` instead of `root_secret`, so that
    /// a token does not help to guess root's secret key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub root_proof: Option<String>,
    /// If another session has started this one, identifies the first session of that chain. This session ends
    /// when the first session [signs out](crate::sign_out).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// The session policies that were passed when the session was requested.
    #[serde(default, skip_serializing_if = "SessionPolicies::is_empty")]
    pub policies: SessionPolicies,
    /// The session policies of this session's ancestor sessions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inherited: Vec<SessionPolicies>,
    /// Whether the session creates and sees links as its long-lived access key does. The console asks for this
    /// when it signs in. Sessions that this session starts do not inherit it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stands_for_key: bool,
}

/// Policies that restrict a session. At least one of the policies has to allow a request. Without any
/// policies, a session is not restricted, except that a GetFederationToken session may then do only what
/// bucket policies allow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SessionPolicies {
    /// The account of the managed policies.
    pub account: String,
    /// An inline policy document.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// The names of managed policies.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
}

impl SessionPolicies {
    pub fn is_empty(&self) -> bool {
        self.text.is_none() && self.names.is_empty()
    }
}

/// The identity whose permissions a session has. Names are paired with unique ids, so that a later user or
/// role with the same name does not match.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum SessionOf {
    /// The account's root user.
    Root {},
    User {
        name: String,
        id: String,
    },
    Role {
        name: String,
        id: String,
        session: String,
    },
    /// A federated user created by GetFederationToken. Apart from direct grants in bucket policies, a
    /// federated user may do only what both the requesting user's policies and the session's policies allow.
    FederatedUser {
        /// The name and id of the requesting user; `None` for the account's root user.
        user: Option<(String, String)>,
        /// The name that the requesting user gave to the federated user.
        subject: String,
    },
    /// A person who has signed in through an identity provider.
    Federated {
        provider: String,
        /// The provider's name for the person.
        subject: String,
        /// The managed policies that the person has.
        policies: Vec<String>,
        /// The names and ids of the groups whose permissions the person has.
        groups: Vec<(String, String)>,
        /// The provider's other claims about the person, as pairs of condition key and value. See
        /// [`crate::SignedIn::claims`].
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        claims: Vec<(String, String)>,
    },
}

impl Session {
    /// Creates new credentials that are restricted only by `policies`.
    pub fn new(
        account: &str,
        of: SessionOf,
        policies: SessionPolicies,
        now_unix_ms: u64,
        seconds: u32,
        random: &dyn Fn() -> u64,
    ) -> Session {
        Session {
            access_key: random_text(random, "ASIA", 16),
            secret_key: random_text(random, "", 40),
            issued_unix_ms: now_unix_ms,
            expires_unix_ms: now_unix_ms.saturating_add(u64::from(seconds) * 1000),
            account: account.to_owned(),
            of,
            parent_key: None,
            parent_version: None,
            root_secret: None,
            root_proof: None,
            origin: None,
            policies,
            inherited: Vec::new(),
            stands_for_key: false,
        }
    }
}

/// The plaintext of a session token. Every request reads the session, but only the first one needs the claims.
#[derive(Serialize)]
struct Token<'a> {
    #[serde(flatten)]
    session: &'a Session,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    claims: &'a [(String, String)],
}

/// The part of a [`Token`] that is not part of the `Session`.
#[derive(Deserialize)]
struct TokenClaims {
    #[serde(default)]
    claims: Vec<(String, String)>,
}

/// Encrypts session tokens.
pub struct SessionKey(LessSafeKey);

const KEY_BYTES: usize = 32;
/// The associated data of OAuth tokens. Session tokens have none.
const BEARER: &[u8] = b"bearer";

impl SessionKey {
    /// Loads the deployment's session key. `open` decrypts a stored secret. Returns `None` if there is no key
    /// yet, or if `open` cannot decrypt the key, as can happen after the deployment's secret has changed.
    pub fn load(records: &Records, open: impl FnOnce(&str, &[u8]) -> Option<String>) -> Option<SessionKey> {
        let SessionSecret(sealed) = get(records, SECRET)?;
        let secret = open(SECRET, &STANDARD.decode(sealed).ok()?)?;
        SessionKey::new(&STANDARD.decode(secret).ok()?)
    }

    fn new(secret: &[u8]) -> Option<SessionKey> {
        UnboundKey::new(&AES_256_GCM, secret).ok().map(|key| SessionKey(LessSafeKey::new(key)))
    }

    /// Encrypts a session into a session token. `claims` have the form that [`crate::Caller::with_claims`]
    /// takes. `nonce` must be unique.
    pub fn seal(&self, session: &Session, claims: &[(String, String)], nonce: [u8; NONCE_LEN]) -> String {
        let Ok(text) = serde_json::to_vec(&Token { session, claims }) else {
            unreachable!("every session can be written as JSON")
        };
        self.encrypt(text, b"", nonce)
    }

    /// The session of a token; `None` if the token was not made with this key.
    pub fn open(&self, token: &str) -> Option<Session> {
        self.read(token)
    }

    /// The claims that were sealed beside the session; `None` if the token was not made with this key.
    pub fn claims(&self, token: &str) -> Option<Vec<(String, String)>> {
        self.read(token).map(|TokenClaims { claims }| claims)
    }

    /// Wraps a session token in an OAuth bearer token, which works without a secret key. A plain session
    /// token must never be accepted as a bearer token, because presigned URLs reveal session tokens.
    pub fn seal_bearer(&self, session_token: &str, nonce: [u8; NONCE_LEN]) -> String {
        self.encrypt(session_token.into(), BEARER, nonce)
    }

    /// Returns the session token inside an OAuth bearer token, or `None` if the bearer token was not made
    /// with this key.
    pub fn open_bearer(&self, token: &str) -> Option<String> {
        String::from_utf8(self.decrypt(token, BEARER)?).ok()
    }

    fn read<T: DeserializeOwned>(&self, token: &str) -> Option<T> {
        serde_json::from_slice(&self.decrypt(token, b"")?).ok()
    }

    fn encrypt(&self, mut text: Vec<u8>, purpose: &[u8], nonce: [u8; NONCE_LEN]) -> String {
        match self.0.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(purpose),
            &mut text,
        ) {
            Ok(()) => URL_SAFE_NO_PAD.encode([&nonce[..], &text].concat()),
            Err(_) => unreachable!("fails only for texts of many gigabytes"),
        }
    }

    fn decrypt(&self, token: &str, purpose: &[u8]) -> Option<Vec<u8>> {
        let mut sealed = URL_SAFE_NO_PAD.decode(token).ok()?;
        let (nonce, text) = sealed.split_first_chunk_mut::<NONCE_LEN>()?;
        Some(
            self.0
                .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(purpose), text)
                .ok()?
                .to_vec(),
        )
    }
}

/// The name of the session key's record, which is also the name under which the key is encrypted.
const SECRET: &str = "tokens";

impl Edit<'_> {
    /// Creates the key that encrypts session tokens, if there is none. If `is_new` is true, an existing key
    /// is replaced, which ends all sessions.
    pub fn create_session_secret(&mut self, is_new: bool) -> Result<(), IdentityError> {
        if is_new || self.find::<SessionSecret>(SECRET)?.is_none() {
            let key: Vec<u8> = (0..KEY_BYTES / 8).flat_map(|_| (self.random)().to_le_bytes()).collect();
            let sealed = (self.seal)(SECRET, &STANDARD.encode(key));
            self.set(SECRET, &SessionSecret(STANDARD.encode(sealed)));
        }
        Ok(())
    }

    /// Replaces the session key if it is encrypted with a former secret of the deployment, because anybody
    /// who has that secret could forge tokens.
    pub fn renew_session_secret(
        &mut self,
        is_current: impl FnOnce(&str, &[u8]) -> bool,
    ) -> Result<(), IdentityError> {
        let Some(SessionSecret(sealed)) = self.find(SECRET)? else { return Ok(()) };
        if STANDARD.decode(sealed).is_ok_and(|sealed| is_current(SECRET, &sealed)) {
            Ok(())
        } else {
            self.create_session_secret(true)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_opens_only_with_its_key_and_unchanged() {
        let session = Session {
            access_key: "ASIA".into(),
            secret_key: "secret".into(),
            issued_unix_ms: 3,
            expires_unix_ms: 7,
            account: "000000000000".into(),
            of: SessionOf::User { name: "alice".into(), id: "AIDA".into() },
            parent_key: Some("AKIA".into()),
            parent_version: Some(2),
            root_secret: Some(7),
            root_proof: None,
            origin: None,
            policies: SessionPolicies::default(),
            inherited: Vec::new(),
            stands_for_key: true,
        };
        let key = SessionKey::new(&[1; 32]).unwrap();
        let token = key.seal(&session, &[], [2; 12]);
        let claims = vec![("jwt:groups".to_owned(), "staff".to_owned())];
        let with_claims = key.seal(&session, &claims, [3; 12]);
        assert_eq!(key.claims(&with_claims), Some(claims));
        assert_eq!(key.claims(&token), Some(Vec::new()));
        assert_eq!(key.open(&with_claims).as_ref(), Some(&session));
        assert_eq!(key.open(&token), Some(session));
        assert_eq!(SessionKey::new(&[2; 32]).unwrap().open(&token), None);
        let changed = if token.starts_with('A') { "B" } else { "A" }.to_owned() + &token[1..];
        assert_eq!(key.open(&changed), None);
        assert_eq!(key.open(""), None);
    }
}
