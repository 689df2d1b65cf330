//! Reports what a restore has done about identities, settings and lifecycle rules, apart from copying them
//! into a new deployment.

use super::links::RestoredLinks;
use super::target::tell;
use buckets_identity::{DEFAULT_ACCOUNT, access_key_record};
use buckets_s3_services::backup_format::{Fate, Note, bucket_item};
use buckets_tools_node::text::escape::shell_word;
use serde::Serialize;
use std::io::{self, Write};

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Notes {
    /// The items that a deployment in use lacked, or had in another form than the backup.
    items: Vec<Note>,
    /// The buckets whose objects were not restored, because their access settings differ from the backup.
    withheld_buckets: Vec<String>,
    /// The lifecycle rules that would have expired restored versions at once.
    disabled_rules: Vec<DisabledRule>,
    pub(super) links: RestoredLinks,
}

#[derive(Serialize)]
struct DisabledRule {
    bucket: String,
    id: String,
}

impl Notes {
    pub(super) fn add_item(&mut self, note: Note) {
        let note = Note { item: short_name(&note.item), ..note };
        tell(&sentence(&note));
        self.items.push(note);
    }

    pub(super) fn add_withheld_bucket(&mut self, name: &str) {
        let item = bucket_item(name);
        if self.items.iter().any(|note| note.item == item && note.fate == Fate::LeftOut) {
            return;
        }
        tell(&format!(
            "not restored: the objects of the bucket {name}, because its access settings differ from the backup; --revert \
             bucket/{name} replaces these settings, and --only {name} --force restores the objects under the present ones"
        ));
        self.withheld_buckets.push(name.to_owned());
    }

    pub(super) fn add_disabled_rule(&mut self, bucket: &str, id: String, is_dry_run: bool) {
        let (verb, advice) = if is_dry_run {
            ("would be", "--accept-expiry leaves it enabled")
        } else {
            ("is", "enable it again when these versions may go")
        };
        tell(&format!(
            "the lifecycle rule {id} of the bucket {bucket} {verb} disabled, because it would expire restored versions at once; {advice}"
        ));
        self.disabled_rules.push(DisabledRule { bucket: bucket.to_owned(), id });
    }

    /// Returns each kind of thing that is not as in the backup, with its count.
    fn counts(&self) -> impl Iterator<Item = (&'static str, usize)> {
        let count = |fates: &[Fate]| self.items.iter().filter(|note| fates.contains(&note.fate)).count();
        let counts = [
            ("access keys that are restored but disabled", count(&[Fate::Disabled])),
            ("identities and buckets that differ from the backup, and are unchanged", count(&[Fate::Kept])),
            (
                "identities, settings and buckets that are not restored",
                count(&[Fate::LeftOut, Fate::Displaced]),
            ),
            ("buckets whose objects are not restored", self.withheld_buckets.len()),
            ("lifecycle rules to enable again when the restored versions may go", self.disabled_rules.len()),
            ("links that are restored but suspended", self.links.suspended.len()),
            ("links that have ended or are not restored", self.links.ended.len() + self.links.missing.len()),
        ];
        counts.into_iter().filter(|(_, count)| *count > 0)
    }

    /// Whether something is not as in the backup, and waits for a decision of the operator.
    pub(super) fn has_differences(&self) -> bool {
        self.counts().next().is_some()
    }

    pub(super) fn write_counts(&self, out: &mut dyn Write) -> io::Result<()> {
        self.counts().try_for_each(|(what, count)| writeln!(out, "{what}: {count}"))
    }
}

/// Returns the name of an item without the id of the default account, such as `user/alice`.
pub(super) fn short_name(item: &str) -> String {
    match item.splitn(3, '/').collect::<Vec<_>>()[..] {
        [kind, DEFAULT_ACCOUNT, name] if kind != "key" => format!("{kind}/{name}"),
        _ => item.to_owned(),
    }
}

fn sentence(Note { item, fate, differences }: &Note) -> String {
    let differences = differences.iter().map(|field| match field.as_str() {
        "secretVersion" => "secret key",
        "isDisabled" => "whether it is enabled",
        field => field,
    });
    let differences = differences.collect::<Vec<_>>().join(", ");
    let word = shell_word(item);
    match (fate, item.strip_prefix(&access_key_record(""))) {
        (Fate::Restored, _) => format!("{item} was missing, and is restored"),
        (Fate::Reverted, _) => format!("{item} differed from the backup ({differences}), and is reverted"),
        (Fate::Disabled, key) => format!(
            "{item} was missing, and is restored but disabled, because it may have been removed on purpose; --enable-key {} enables it",
            shell_word(key.unwrap_or_default())
        ),
        (Fate::Kept, Some(_)) => format!("{item} differs from the backup ({differences}), and is unchanged"),
        (Fate::Kept, None) => {
            format!(
                "{item} differs from the backup ({differences}), and is unchanged; --revert {word} replaces it"
            )
        }
        (Fate::LeftOut, _) => {
            format!(
                "not restored: {item}, because it could change at once who may do what; --revert {word} restores it"
            )
        }
        (Fate::Displaced, Some(_)) => format!("not restored: {item}, because its user is not restored"),
        (Fate::Displaced, None) => {
            format!("not restored: {item}, because it has been renamed, or another one has its name now")
        }
    }
}
