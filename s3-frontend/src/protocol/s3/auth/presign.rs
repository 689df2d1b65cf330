//! Makes URLs for clients that cannot sign themselves.

use super::authorization::ALGORITHM;
use super::outgoing::{SignedParts, Signer, UNSIGNED_PAYLOAD, canonical_query, escape_path};

/// One request that whoever has the URL may send.
pub(crate) struct PresignedRequest<'a> {
    pub(crate) method: &'a str,
    /// The Host header that it will have.
    pub(crate) host: &'a str,
    /// Not encoded.
    pub(crate) path: &'a str,
    /// Further parameters, not encoded.
    pub(crate) parameters: Vec<(&'a str, &'a str)>,
    pub(crate) region: &'a str,
    pub(crate) expires_seconds: u64,
}

impl PresignedRequest<'_> {
    /// The target of the URL, signed now. Temporary credentials have a session token.
    pub(crate) fn sign(
        self,
        access_key: &str,
        secret_key: &str,
        session_token: Option<&str>,
        unix_seconds: i64,
    ) -> String {
        let mut signer = Signer::new(access_key, secret_key, self.region, unix_seconds);
        let (credential, date) = (format!("{access_key}/{}", signer.scope), signer.date);
        let expires = self.expires_seconds.to_string();
        let mut parameters = self.parameters;
        parameters.extend([
            ("X-Amz-Algorithm", ALGORITHM),
            ("X-Amz-Credential", &credential),
            ("X-Amz-Date", date.as_str()),
            ("X-Amz-Expires", &expires),
            ("X-Amz-SignedHeaders", "host"),
        ]);
        parameters.extend(session_token.map(|token| ("X-Amz-Security-Token", token)));
        let (method, host) = (self.method, self.host);
        let (path, query) = (&escape_path(self.path), &canonical_query(&parameters));
        let request = SignedParts { method, host, path, query, headers: &[], payload: UNSIGNED_PAYLOAD };
        let signature = signer.signature(&request, &[("host", host)]);
        format!("{}&X-Amz-Signature={}", request.target(), String::from_utf8_lossy(&signature))
    }
}
