//! `bucketsctl catalog`

use super::table::Table;
use super::{Consent, CtlError, Output, ServerArgs, bucket_name};
use buckets_admin_api::catalogs::{
    CatalogContents, CatalogDrop, CatalogRestore, CatalogTable, CatalogUsage, CopySource, FULL_BYTES,
};
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use std::collections::BTreeSet;
use std::io::{self, Write};

#[derive(Debug, clap::Subcommand)]
pub(super) enum CatalogCommand {
    /// List the buckets that have an Iceberg catalog, or the tables and views of one
    List {
        /// The bucket
        #[arg(value_parser = bucket_name)]
        bucket: Option<String>,
        #[command(flatten)]
        server: ServerArgs,
    },
    /// When the files of Iceberg tables are there but their catalog is lost or wrong: restore the catalog from
    /// its copy in the bucket
    ///
    /// The copy is the object _iceberg/catalog.json. Snapshots, replication and migrations carry it. The metadata file of each table is checked
    /// first.
    Restore(RestoreArgs),
    /// Drop a table, a view, a namespace or a whole catalog, without deleting the files of any table
    ///
    /// If the levels of a name contain dots, you can give the name as a JSON list, such as '["sales.eu","orders"]'.
    Drop(DropArgs),
}

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("dropped").required(true).args(["name", "namespace", "all"]))]
pub(super) struct DropArgs {
    /// The bucket
    #[arg(value_parser = bucket_name)]
    bucket: String,
    /// The table or view, such as sales.orders
    name: Option<String>,
    /// Drop this namespace and everything in it
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
    /// Drop the whole catalog
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
pub(super) struct RestoreArgs {
    /// The bucket
    #[arg(value_parser = bucket_name)]
    bucket: String,
    /// Use the catalog copy in this snapshot of the bucket
    #[arg(long, value_name = "NAME")]
    snapshot: Option<String>,
    /// Use this version of the catalog copy
    #[arg(long, value_name = "ID", conflicts_with = "snapshot")]
    version_id: Option<String>,
    /// Replace the bucket's existing catalog; commits and tables that are not in the catalog copy are
    /// discarded
    #[arg(long)]
    replace: bool,
    /// Leave out the tables whose metadata files are missing or changed
    #[arg(long)]
    skip_damaged: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    server: ServerArgs,
}

pub(super) fn run(command: CatalogCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    match command {
        CatalogCommand::List { bucket: None, server } => {
            let catalogs = server.connect()?.catalogs()?;
            out.show(&catalogs, |out| write_catalogs(out, &catalogs))
        }
        CatalogCommand::List { bucket: Some(bucket), server } => {
            let contents = server.connect()?.catalog_contents(&bucket)?;
            out.show(&contents.tables, |out| write_contents(out, &bucket, &contents))
        }
        CatalogCommand::Restore(args) => restore(args, out),
        CatalogCommand::Drop(args) => drop_names(args, out),
    }
}

fn percent_used(catalog: &CatalogUsage) -> u64 {
    (100 * catalog.bytes).div_ceil(FULL_BYTES)
}

fn write_catalogs(out: &mut dyn Write, catalogs: &[CatalogUsage]) -> io::Result<()> {
    if catalogs.is_empty() {
        return writeln!(
            out,
            "no bucket has a catalog; a catalog is created when an Iceberg client creates the first namespace"
        );
    }
    let mut table = Table::new(&["BUCKET", ">SIZE", ">OF ITS LIMIT"]);
    for catalog in catalogs {
        let size = ByteSize(catalog.bytes).to_string();
        table.row(vec![catalog.bucket.clone(), size, format!("{}%", percent_used(catalog))]);
    }
    table.write(out)
}

/// Writes the line about Iceberg catalogs in `bucketsctl info`. Writes nothing if there are no catalogs.
pub(super) fn write_summary(out: &mut dyn Write, catalogs: &[CatalogUsage]) -> io::Result<()> {
    let Some(largest) = catalogs.iter().max_by_key(|catalog| catalog.bytes) else { return Ok(()) };
    let count = catalogs.len();
    let percent = percent_used(largest);
    writeln!(out)?;
    writeln!(
        out,
        "Iceberg catalogs: {count}; the largest, of the bucket {}, uses {percent}% of its limit",
        largest.bucket
    )
}

fn write_contents(out: &mut dyn Write, bucket: &str, contents: &CatalogContents) -> io::Result<()> {
    write_tables(out, bucket, &contents.tables)?;
    let with_tables: BTreeSet<_> = contents.tables.iter().map(|table| &table.namespace).collect();
    let mut others = contents.namespaces.iter().filter(|levels| !with_tables.contains(levels));
    others.try_for_each(|levels| writeln!(out, "namespace without tables: {}", levels.join(".")))
}

fn write_tables(out: &mut dyn Write, bucket: &str, tables: &[CatalogTable]) -> io::Result<()> {
    if tables.is_empty() {
        return writeln!(out, "{bucket} has no tables that you may read");
    }
    let mut table = Table::new(&["NAME", "KIND", "METADATA FILE"]);
    for CatalogTable { namespace, name, is_view, metadata_file, .. } in tables {
        let kind = if *is_view { "view" } else { "table" };
        table.row(vec![format!("{}.{name}", namespace.join(".")), kind.to_owned(), metadata_file.clone()]);
    }
    table.write(out)
}

fn restore(args: RestoreArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let bucket = &args.bucket;
    let client = args.server.connect()?;
    if args.replace {
        args.consent.ask(&format!(
            "The catalog of {bucket} will lose the commits and tables that are not in the copy."
        ))?;
    }
    let request = CatalogRestore {
        from: args
            .snapshot
            .map(CopySource::Snapshot)
            .or(args.version_id.map(CopySource::Version))
            .unwrap_or_default(),
        replaces: args.replace,
        skips_damaged: args.skip_damaged,
    };
    let restored = client.restore_catalog(bucket, &request)?;
    out.show(&restored, |out| {
        restored.skipped.iter().try_for_each(|why| writeln!(out, "left out: {why}"))?;
        let state = if restored.changed { "was restored" } else { "already matches the copy" };
        writeln!(
            out,
            "{bucket}: the catalog {state}; namespaces: {}, tables and views: {}",
            restored.namespaces, restored.tables
        )
    })?;
    Ok(if restored.skipped.is_empty() { Exit::Ok } else { Exit::Degraded })
}

fn drop_names(args: DropArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let bucket = &args.bucket;
    let client = args.server.connect()?;
    let (lost, what) = match (args.name, args.namespace) {
        (Some(name), _) => (name.clone(), CatalogDrop::Table(name)),
        (None, Some(name)) => {
            (format!("the namespace {name} and all names inside it"), CatalogDrop::Namespace(name))
        }
        (None, None) => ("all its names".to_owned(), CatalogDrop::All),
    };
    args.consent.ask(&format!("The catalog of {bucket} loses {lost}. The files stay."))?;
    let dropped = client.drop_from_catalog(bucket, &what)?;
    out.show(&dropped, |out| {
        writeln!(
            out,
            "{bucket}: dropped namespaces: {}, tables and views: {}; their files stay",
            dropped.namespaces, dropped.tables
        )
    })
}
