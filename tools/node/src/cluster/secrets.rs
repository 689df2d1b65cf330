//! Writes secrets into the text of a cluster file, and leaves all other lines as they are.

use super::ClusterFile;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_rpc::secrets::DeploymentSecrets;
use std::path::Path;

const SETTINGS: [&str; 4] = ["secret", "other_secret", "former_secret", "secret_revision"];

/// Returns the lines of a cluster file that contain `secrets`.
pub(super) fn lines(secrets: &DeploymentSecrets) -> String {
    let values = [Some(&secrets.current), secrets.other.as_ref(), secrets.former.as_ref()];
    let present = SETTINGS.iter().zip(values).filter_map(|(name, secret)| Some((name, secret?)));
    let lines =
        present.map(|(name, secret)| format!("{name} = \"{}\"\n", STANDARD.encode(secret.as_bytes())));
    lines.collect::<String>() + &format!("secret_revision = {}\n", secrets.revision)
}

/// Returns `text` with `secrets` in place of its own secrets. Returns `None` if the result is not a cluster file
/// with exactly these secrets, as may happen if a value spans several lines.
pub(crate) fn with_secrets(text: &str, secrets: &DeploymentSecrets) -> Option<String> {
    let mut new = Some(lines(secrets));
    let mut changed = String::new();
    for line in text.split_inclusive('\n') {
        if line.split_once('=').is_some_and(|(name, _)| SETTINGS.contains(&name.trim())) {
            changed.extend(new.take());
        } else {
            changed.push_str(line);
        }
    }
    ClusterFile::parse(Path::new(""), &changed).is_ok_and(|file| file.secrets == *secrets).then_some(changed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_rpc::session::Secret;

    #[test]
    fn only_the_lines_with_secrets_change() {
        let secret = |byte| Secret::new(&[byte; 32]).unwrap();
        let file = |secrets: &str| {
            format!(
                "# secret = in a comment\r\ndeployment = \"{}\"\r\n{secrets}ec = \"1+0\"\npartitions = 1\n[credentials]\n\
                 access_key = \"root\"\nsecret_key = \"of the root\"\n[[pools]]\nendpoints = [\"http://a:9100/disk\"]\n# server defaults 3",
                uuid::Uuid::max()
            )
        };
        let first = STANDARD.encode([1; 32]);
        let next = DeploymentSecrets { former: Some(secret(1)), revision: 3, ..secret(2).into() };
        let changed = with_secrets(&file(&format!("  secret='{first}'\r\n")), &next).unwrap();
        assert_eq!(changed, file(&lines(&next)));
        let last = DeploymentSecrets { revision: 4, ..secret(2).into() };
        assert!(!with_secrets(&changed, &last).unwrap().contains(&first));
        assert_eq!(with_secrets(&file(&format!("secret = '''\n{first}'''\n")), &next), None);
    }
}
