//! Policies that were written for MinIO. Each is translated once, into a policy that follows the rules of AWS.
//!
//! What must hold:
//! - Only the translation is stored and evaluated. So the meaning of a stored policy does not depend on a
//!   setting.
//! - A translation gives strangers no right to old versions that the text does not name. Only an import lets
//!   `s3:DeleteObject` destroy versions, and only an import limits a `Deny` for `*` to unsigned requests.
//! - If MinIO ignores an action that a statement names, the translation still keeps the action, as the author
//!   intended. [`differences`] reports such cases.
//! - Administration that is allowed for some buckets stays limited to those buckets. The exception is a
//!   policy imported from a MinIO deployment, where the limit had no effect.

mod actions;
mod conditions;
mod differences;
mod export;
mod fields;
mod former;
mod known_actions;
mod originals;
mod resources;
mod spelling;
mod statement;
mod translation;

pub use differences::{differences, import_changes};
pub use export::{Exported, export};
pub use former::{Narrowed, narrow, narrowed};
pub use originals::{as_minio_returns, keep_restrictions, original};
pub use translation::{is_blank, normalize, translate, translate_for_session, translate_imported};
