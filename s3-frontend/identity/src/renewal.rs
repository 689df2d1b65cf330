//! Re-encrypts the stored secrets after the key that encrypts them has changed.

use crate::edit::Edit;
use crate::error::IdentityError;
use crate::link::{self, Link};
use crate::record::{AccessKey, Records, list};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

/// A function that re-encrypts the secret with the given name. It returns `None` if that is unnecessary or
/// impossible.
type Renew<'a> = &'a dyn Fn(&str, &[u8]) -> Option<Bytes>;

/// The access keys whose secret keys have to be encrypted again.
pub fn keys_to_renew(records: &Records, renew: Renew<'_>) -> Vec<String> {
    let outdated =
        list::<AccessKey>(records).filter(|(name, key)| renewed(name, &key.sealed_secret, renew).is_some());
    outdated.map(|(name, _)| name.to_owned()).collect()
}

/// The links whose secrets have to be encrypted again.
pub fn links_to_renew(records: &Records, renew: Renew<'_>) -> Vec<String> {
    let is_outdated = |(name, record): &(&str, Link)| {
        renewed(&link::record_name(name), &record.sealed_secret, renew).is_some()
    };
    list::<Link>(records).filter(is_outdated).map(|(name, _)| name.to_owned()).collect()
}

/// Returns the re-encrypted form of a Base64-encoded secret, or `None` if it is not re-encrypted.
fn renewed(name: &str, sealed: &str, renew: Renew<'_>) -> Option<String> {
    renew(name, &STANDARD.decode(sealed).ok()?).map(|sealed| STANDARD.encode(sealed))
}

impl Edit<'_> {
    /// Re-encrypts the secret of a link, unless the link has been removed.
    pub fn renew_link(&mut self, name: &str, renew: Renew<'_>) -> Result<(), IdentityError> {
        if let Some(record) = self.find::<Link>(name)?
            && let Some(sealed_secret) = renewed(&link::record_name(name), &record.sealed_secret, renew)
        {
            self.set(name, &Link { sealed_secret, ..record });
        }
        Ok(())
    }

    /// Re-encrypts the secret key of an access key, unless the access key has been removed.
    pub fn renew_key(&mut self, access_key: &str, renew: Renew<'_>) -> Result<(), IdentityError> {
        if let Some(mut key) = self.find::<AccessKey>(access_key)?
            && let Some(sealed_secret) = renewed(access_key, &key.sealed_secret, renew)
        {
            key.sealed_secret = sealed_secret;
            self.set(access_key, &key);
        }
        Ok(())
    }
}
