//! Backups of a deployment, as restic repositories.
