//! The algorithms of SSH that the server offers. None uses SHA-1 or CBC.

use super::section::SftpSection;
use russh::keys::{Algorithm, EcdsaCurve, HashAlg};
use russh::{Preferred, cipher, kex, mac};

const PUBLIC_KEYS: [Algorithm; 6] = [
    Algorithm::Ed25519,
    Algorithm::Ecdsa { curve: EcdsaCurve::NistP256 },
    Algorithm::Ecdsa { curve: EcdsaCurve::NistP384 },
    Algorithm::Ecdsa { curve: EcdsaCurve::NistP521 },
    Algorithm::Rsa { hash: Some(HashAlg::Sha512) },
    Algorithm::Rsa { hash: Some(HashAlg::Sha256) },
];
const KEY_EXCHANGES: [kex::Name; 6] = [
    kex::MLKEM768X25519_SHA256,
    kex::CURVE25519,
    kex::CURVE25519_PRE_RFC_8731,
    kex::ECDH_SHA2_NISTP256,
    kex::ECDH_SHA2_NISTP384,
    kex::ECDH_SHA2_NISTP521,
];
/// They are announced like key exchanges. The second one is the defence against the Terrapin attack.
const EXTENSIONS: [kex::Name; 2] =
    [kex::EXTENSION_SUPPORT_AS_SERVER, kex::EXTENSION_OPENSSH_STRICT_KEX_AS_SERVER];
const CIPHERS: [cipher::Name; 6] = [
    cipher::AES_128_GCM,
    cipher::AES_256_GCM,
    cipher::CHACHA20_POLY1305,
    cipher::AES_128_CTR,
    cipher::AES_192_CTR,
    cipher::AES_256_CTR,
];
const MACS: [mac::Name; 4] = [mac::HMAC_SHA256_ETM, mac::HMAC_SHA512_ETM, mac::HMAC_SHA256, mac::HMAC_SHA512];

/// What the server offers, and the algorithms with which clients may sign.
pub(super) fn choose(
    section: &SftpSection,
    host_key: &Algorithm,
) -> Result<(Preferred, Vec<Algorithm>), String> {
    let of_users = allowed("pub-key-algos", section.pub_key_algos.as_deref(), &PUBLIC_KEYS)?;
    // russh has one list for the host key and for what it tells clients about their keys.
    let mut keys = of_users.clone();
    let suits_host = |algorithm: &Algorithm| match (algorithm, host_key) {
        (Algorithm::Rsa { .. }, Algorithm::Rsa { .. }) => true,
        _ => algorithm == host_key,
    };
    if !keys.iter().any(suits_host) {
        keys.extend(PUBLIC_KEYS.into_iter().filter(suits_host));
    }
    if !keys.iter().any(suits_host) {
        return Err(format!("ssh-private-key: {} is not supported", host_key.as_str()));
    }
    let mut key_exchanges = allowed("kex-algos", section.kex_algos.as_deref(), &KEY_EXCHANGES)?;
    key_exchanges.extend(EXTENSIONS);
    let preferred = Preferred {
        kex: key_exchanges.into(),
        key: keys.into(),
        cipher: allowed("cipher-algos", section.cipher_algos.as_deref(), &CIPHERS)?.into(),
        mac: allowed("mac-algos", section.mac_algos.as_deref(), &MACS)?.into(),
        ..Preferred::DEFAULT
    };
    Ok((preferred, of_users))
}

/// A list that was written for MinIO may have older algorithms. Leaving them out allows nothing that the operator has excluded.
fn allowed<T: AsRef<str> + Clone>(
    key: &str,
    names: Option<&[String]>,
    supported: &[T],
) -> Result<Vec<T>, String> {
    let Some(names) = names else { return Ok(supported.to_vec()) };
    let mut chosen = Vec::new();
    for name in names.iter().map(|name| name.trim()).filter(|name| !name.is_empty()) {
        match supported.iter().find(|known| known.as_ref().eq_ignore_ascii_case(name)) {
            Some(known) => chosen.push(known.clone()),
            None => tracing::warn!("sftp: {key}: {name} is not supported, and is left out"),
        }
    }
    if chosen.is_empty() {
        let supported: Vec<&str> = supported.iter().map(AsRef::as_ref).collect();
        return Err(format!("{key}: name at least one of {}", supported.join(", ")));
    }
    Ok(chosen)
}
