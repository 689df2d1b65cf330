//! Sign-ins, in which an identity provider confirms who a person is.

use crate::claim_rules::ConfiguredProviders;
use crate::directory::{DirectoryEntry, EntryKind, group_for, is_dn};
use crate::policy::policy_text;
use crate::record::{Group, OpenIdProvider, Permissions, Records, get_of_account};
use crate::session::SessionOf;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::fmt::Debug;

/// The proof of identity that a person presents at sign-in.
pub enum Credentials {
    /// A token of an OpenID Connect provider.
    WebIdentityToken {
        token: String,
        /// An access token with which further claims can be fetched from the provider.
        access_token: Option<String>,
        /// Providers that may verify the token, in addition to those in the configuration. They never grant
        /// policies or groups.
        registered: Vec<OpenIdProvider>,
    },
    /// An authorization code that a browser brings back from an OpenID Connect provider. The provider
    /// exchanges the code for a token.
    AuthorizationCode {
        /// The provider's name in the configuration.
        provider: String,
        /// The issuer that redirected the browser back, if the issuer identified itself.
        issuer: Option<String>,
        code: String,
        /// The PKCE code verifier, whose hash the browser sent to the provider. It prevents anybody else from
        /// using the code.
        verifier: String,
        /// The address to which the browser came back.
        redirect_uri: String,
    },
    /// Name and password in an LDAP directory.
    LdapPassword { user: String, password: String },
}

/// A person whom an identity provider has authenticated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SignedIn {
    /// The provider: an issuer without `https://`, or `ldap`.
    pub provider: String,
    /// The provider's name for the person.
    pub subject: String,
    /// The audience of the token; empty without a token.
    pub audience: String,
    /// The managed policies that the provider assigns to the person.
    pub policies: Vec<String>,
    /// The person's groups, according to the provider. An LDAP directory also adds the DNs of the user and of
    /// these groups.
    pub groups: Vec<String>,
    /// The provider's other claims about the person, as pairs of a condition key, such as `jwt:email`, and a
    /// value.
    pub claims: Vec<(String, String)>,
    /// The strings, numbers and booleans in the token, as pairs of claim name and value, which trust policies
    /// can test. A claim with several values appears once per value.
    ///
    /// Three names do not come directly from the token:
    /// - `oaud` repeats the token's `aud` claim under the name that AWS uses.
    /// - `jwt:groups` lists groups that conditions may trust, but that confer no membership in local groups.
    /// - `token-facts` is the encoded `TokenFacts`, which are stored with sessions and keys.
    pub token_claims: Vec<(String, String)>,
}

/// Why a sign-in has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignInError {
    /// There is no provider for such credentials.
    #[error("this deployment has no identity provider for these credentials")]
    NotConfigured,
    /// The provider has rejected the credentials, or the provider's signature does not confirm them.
    #[error("{0}")]
    Rejected(String),
    /// The token has expired.
    #[error("the token has expired")]
    Expired,
    /// The provider does not answer.
    #[error("the identity provider cannot be reached: {0}")]
    Unavailable(String),
}

/// How people can sign in with a browser.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SignInMethods {
    /// The names of the OpenID Connect providers; one may have an empty name.
    pub openid: Vec<String>,
    /// Whether people can sign in with an LDAP password.
    pub ldap: bool,
}

#[derive(Clone, Debug)]
pub struct ProviderSettings {
    /// The provider's name in the configuration, which may be empty.
    pub name: String,
    /// The provider's settings as pairs of configuration name and value, without secrets.
    pub settings: Vec<(&'static str, String)>,
}

/// The parameters with which a browser is sent to an OpenID Connect provider.
#[derive(Clone, Debug)]
pub struct AuthorizationRequest {
    /// The provider's name in the configuration.
    pub provider: String,
    /// The URL to which the provider redirects the browser afterwards.
    pub redirect_uri: String,
    /// An opaque value that the provider returns unchanged, so that the browser can recognize its own
    /// request.
    pub state: String,
    /// The hash of the PKCE code verifier.
    pub code_challenge: String,
}

/// The person who has signed in, or why the sign-in has failed.
pub type SignInResult = Result<SignedIn, SignInError>;

/// The identity providers of a deployment.
pub trait IdentityProviders: Debug + Send + Sync {
    /// Verifies `credentials` with the identity provider. `answer` is called later, on any thread.
    fn sign_in(&self, credentials: Credentials, answer: Box<dyn FnOnce(SignInResult) + Send>);
    /// Returns the provider settings from which sessions and long-lived keys derive their rights. With
    /// `None`, sessions and keys keep the rights that they got at sign-in.
    fn configured(&self) -> Option<ConfiguredProviders> {
        None
    }
    /// How people can sign in with a browser.
    fn methods(&self) -> SignInMethods;
    /// Returns the settings of all providers of one `kind`, which is `openid` or `ldap`.
    fn settings(&self, kind: &str) -> Vec<ProviderSettings>;
    /// Determines the URL of the OpenID Connect provider's sign-in page. `answer` is called later, on any
    /// thread.
    fn authorization_url(
        &self,
        request: AuthorizationRequest,
        answer: Box<dyn FnOnce(Result<String, SignInError>) + Send>,
    );
    /// Looks up a DN, or the name with which a user signs in. `answer` is called later, on any thread.
    fn find_in_directory(
        &self,
        _kind: EntryKind,
        _name: String,
        answer: Box<dyn FnOnce(LookupResult) + Send>,
    ) {
        answer(Err(SignInError::NotConfigured));
    }
    /// Looks up what a sign-in would currently return for the LDAP user with this DN or name. The result is
    /// `None` only if the directory has responded that no such user exists or may sign in. `answer` is called
    /// later, on any thread.
    fn describe_user(
        &self,
        _name: String,
        answer: Box<dyn FnOnce(Result<Option<SignedIn>, SignInError>) + Send>,
    ) {
        answer(Err(SignInError::NotConfigured));
    }
    /// Starts a series of directory queries about known users. If this returns `None`,
    /// [`IdentityProviders::describe_user`] is called for each DN instead.
    fn start_directory_pass(&self) -> Option<Box<dyn DirectoryPass>> {
        None
    }
    /// Determines what a sign-in would return for a token with these claims, which the caller already trusts.
    /// `answer` is called later, on any thread.
    fn describe_claims(&self, _claims: Map<String, Value>, answer: Box<dyn FnOnce(SignInResult) + Send>) {
        answer(Err(SignInError::NotConfigured));
    }
}

/// A series of queries about users, all sent over one connection to the LDAP directory. Dropping this value
/// closes the connection.
pub trait DirectoryPass {
    /// Looks up what a sign-in would currently return for a user whose earlier result was `known`. The result
    /// is `None` only if the directory has responded that the user's DN is gone or no longer matches the
    /// filter. `answer` is called later, on any thread.
    fn describe_again(
        &self,
        known: SignedIn,
        answer: Box<dyn FnOnce(Result<Option<SignedIn>, SignInError>) + Send>,
    );
}

/// The result of a directory lookup. `Ok(None)` means that the directory has no such entry.
pub type LookupResult = Result<Option<DirectoryEntry>, SignInError>;

impl SignedIn {
    /// Returns the person's permissions in an account, which come from the policies and groups whose names
    /// the provider has reported. Returns `None` if the account has none of these policies and groups.
    pub fn permissions(&self, records: &Records, account: &str) -> Option<SessionOf> {
        let policies = self.policies.iter().filter(|name| policy_text(records, account, name).is_some());
        let policies: Vec<String> = policies.cloned().collect();
        let groups = self.groups_in(records, account);
        let [provider, subject] = [&self.provider, &self.subject].map(String::clone);
        // A local group that is named after a DN and has no policies is not enough for a sign-in. Such a
        // group remains after its last policy is detached, because removing the group would end sessions.
        let counts = |name: &str, group: &Group| !is_dn(name) || group.permissions != Permissions::default();
        let has_any = !policies.is_empty() || groups.iter().any(|(name, group)| counts(name, group));
        let groups = groups.into_iter().map(|(name, group)| (name, group.id)).collect();
        let claims = self.claims.clone();
        has_any.then_some(SessionOf::Federated { provider, subject, policies, groups, claims })
    }

    /// Returns the person's groups that exist in the account, keyed by name.
    fn groups_in(&self, records: &Records, account: &str) -> BTreeMap<String, Group> {
        let named = |name: &String| match self.provider.as_str() {
            "ldap" => group_for(records, account, name),
            _ => Some((name.clone(), get_of_account(records, account, name)?)),
        };
        self.groups.iter().filter_map(named).collect()
    }
}
