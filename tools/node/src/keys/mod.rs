//! Credentials, master keys and certificates, and their files.

pub mod credentials;
pub mod https;
pub mod master_keys;
pub mod tls;
