//! A summary of a table or a view, for display to users.

use crate::error::Result;
use crate::json::{Object, Verbatim};
use crate::name::Properties;
use crate::schema::Schema;
use crate::snapshots::Snapshot;
use crate::table::Table;
use crate::view::View;

/// The schema and the snapshots in a metadata file.
#[derive(Clone, Debug)]
pub struct Summary {
    /// 1 to 3 for a table, and 1 for a view.
    pub format_version: u8,
    /// The columns of the current schema.
    pub columns: Vec<Column>,
    /// The snapshot of the branch `main`.
    pub current_snapshot_id: Option<i64>,
    /// The snapshots, in the order in which they were added. A view has no snapshots.
    pub snapshots: Vec<SnapshotSummary>,
}

/// A column of a schema.
#[derive(Clone, Debug)]
pub struct Column {
    /// The name of the column.
    pub name: String,
    /// The type of the column, such as `long` or `list<string>`.
    pub type_name: String,
    /// Whether the column must not be null.
    pub is_required: bool,
}

/// A snapshot of a table.
#[derive(Clone, Debug)]
pub struct SnapshotSummary {
    /// The snapshot id, which can be too large for a JavaScript number.
    pub id: i64,
    /// When the snapshot was created, in Unix milliseconds.
    pub timestamp_ms: i64,
    /// The operation that created the snapshot, such as `append`. Empty if the writer did not specify one.
    pub operation: String,
    /// The number of rows in the snapshot's data files, if the writer has counted them.
    pub total_records: Option<u64>,
}

impl Summary {
    /// Reads the metadata file of a table or a view.
    pub fn of(bytes: &[u8]) -> Result<Summary> {
        let file = Object::parse(bytes)?;
        if file.has("view-uuid") {
            let view = View::read(file)?;
            return Ok(Summary {
                format_version: view.common.format_version,
                columns: columns(&view.current_schema()?)?,
                current_snapshot_id: None,
                snapshots: Vec::new(),
            });
        }
        let table = Table::read(file)?;
        Ok(Summary {
            format_version: table.common.format_version,
            columns: columns(&Schema::parse(table.schemas.current_item()?)?)?,
            current_snapshot_id: table.snapshots.current_id(),
            snapshots: table.snapshots.all().map(summarize).collect::<Result<_>>()?,
        })
    }
}

fn columns(schema: &Schema) -> Result<Vec<Column>> {
    let columns = schema.columns()?.into_iter();
    Ok(columns.map(|(name, type_name, is_required)| Column { name, type_name, is_required }).collect())
}

fn summarize(snapshot: &Verbatim<Snapshot>) -> Result<SnapshotSummary> {
    let mut summary: Properties = snapshot.to_object()?.get_or_default("summary")?;
    Ok(SnapshotSummary {
        id: snapshot.snapshot_id,
        timestamp_ms: snapshot.timestamp_ms,
        operation: summary.remove("operation").unwrap_or_default(),
        total_records: summary.get("total-records").and_then(|text| text.parse().ok()),
    })
}
