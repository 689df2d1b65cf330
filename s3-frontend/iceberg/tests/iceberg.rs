//! The catalog and the commits, through the public types. Iceberg's own tests of catalogs run against the server.
#![allow(clippy::unwrap_used, reason = "tests")]

use buckets_iceberg::{
    Catalog, Change, Commit, Context, Entry, Kind, MemoryCount, Name, Namespace, NewFile, Places, Properties,
    Replacement, Result, Summary,
};
use serde_json::{Value, json};

const NOW_MS: u64 = 1_800_000_000_000;

fn namespace(dotted: &str) -> Namespace {
    Namespace::new(dotted.split('.').map(str::to_owned).collect()).unwrap()
}

fn name(table: &str) -> Name {
    Name::new(namespace("sales"), table.to_owned()).unwrap()
}

fn column(id: i32, name: &str, kind: Value) -> Value {
    json!({"id": id, "name": name, "required": false, "type": kind})
}

fn create(table: &str, more: Value) -> Result<NewFile> {
    let mut request =
        json!({"name": table, "schema": {"type": "struct", "fields": [column(7, "id", json!("long"))]}});
    request.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    let commit = Commit::parse_creation(Kind::Table, namespace("sales"), request.to_string().as_bytes())?;
    commit.apply(None, &Context::new("lake", NOW_MS, [1; 16])).map(Option::unwrap)
}

fn table(format_version: u8) -> NewFile {
    create("orders", json!({"properties": {"format-version": format_version.to_string()}})).unwrap()
}

fn commit(base: &NewFile, requirements: Value, updates: Value) -> Result<NewFile> {
    let request = json!({"requirements": requirements, "updates": updates}).to_string();
    let commit = Commit::parse(Kind::Table, name("orders"), request.as_bytes())?;
    commit.apply(Some((&base.entry, &base.bytes)), &Context::new("lake", NOW_MS, [2; 16])).map(Option::unwrap)
}

fn update(base: &NewFile, updates: Value) -> Result<NewFile> {
    commit(base, json!([]), updates)
}

fn metadata(file: &NewFile) -> Value {
    serde_json::from_slice(&file.bytes).unwrap()
}

/// Returns an update that adds a snapshot with ten rows. `id` is both the snapshot's id and its sequence
/// number.
fn add(id: i64) -> Value {
    json!({"action": "add-snapshot", "snapshot": {
        "snapshot-id": id, "parent-snapshot-id": id - 1, "sequence-number": id, "timestamp-ms": 1000 - id,
        "manifest-list": "s3://lake/list", "summary": {"operation": "append"}, "first-row-id": 10 * (id - 1), "added-rows": 10,
    }})
}

fn point(branch: &str, id: i64) -> Value {
    json!({"action": "set-snapshot-ref", "ref-name": branch, "type": "branch", "snapshot-id": id})
}

fn logged_ids(file: &NewFile) -> Vec<i64> {
    let log = metadata(file)["snapshot-log"].as_array().unwrap().clone();
    log.iter().map(|entry| entry["snapshot-id"].as_i64().unwrap()).collect()
}

fn insert(name: Name, entry: &Entry) -> Change {
    Change::Replace(vec![Replacement::new(name, None, Some(entry.clone()))])
}

fn catalog() -> Catalog {
    let mut catalog = Catalog::default();
    catalog.apply(&Change::CreateNamespace(namespace("sales"), Properties::new())).unwrap();
    catalog
}

#[test]
fn a_new_table_numbers_its_columns_level_by_level() {
    let list = json!({"type": "list", "element-id": 3, "element-required": true, "element": "string"});
    let schema = json!({"identifier-field-ids": [5], "fields": [column(9, "tags", list), column(5, "id", json!("long"))]});
    let spec = json!({"fields": [{"source-id": 5, "field-id": 1, "name": "part", "transform": "bucket[4]"}]});
    let file = create("orders", json!({"schema": schema, "partition-spec": spec})).unwrap();
    let found = metadata(&file);
    assert_eq!(found["schemas"][0]["fields"][0]["type"]["element-id"], 3);
    assert_eq!(found["schemas"][0]["identifier-field-ids"], json!([2]));
    assert_eq!(found["partition-specs"][0]["fields"][0]["source-id"], 2);
    assert_eq!((&found["last-column-id"], &found["last-partition-id"]), (&json!(3), &json!(1000)));
    assert_eq!(Summary::of(&file.bytes).unwrap().columns[0].type_name, "list<string>");
}

#[test]
fn unknown_fields_keep_their_text() {
    let unknown = r#""later":0.30000000000000000000004"#;
    let mut file = update(&table(2), json!([add(1), point("main", 1)])).unwrap();
    let mut text = String::from_utf8(file.bytes).unwrap();
    let places =
        [r#""format-version""#, r#""manifest-list""#, r#""required""#, r#""order-id""#, r#""spec-id""#];
    for place in places {
        text = text.replace(place, &format!("{unknown},{place}"));
    }
    file.bytes = text.into_bytes();
    let next = update(&file, json!([add(2), point("main", 2)])).unwrap();
    assert_eq!(String::from_utf8(next.bytes).unwrap().matches(unknown).count(), places.len());
}

#[test]
fn the_log_has_only_what_readers_could_see_and_no_gap() {
    let file = update(&table(2), json!([add(1), point("main", 1), add(2), point("main", 2)])).unwrap();
    assert_eq!(logged_ids(&file), [2]);
    let file = update(&file, json!([add(3), point("main", 3), point("side", 3)])).unwrap();
    let file = update(&file, json!([add(4), point("main", 4)])).unwrap();
    // Each snapshot has an earlier timestamp than the one before, but the timestamps in the log must not go
    // backwards.
    assert_eq!(metadata(&file)["snapshot-log"][2]["timestamp-ms"], 998);
    let file = update(&file, json!([{"action": "remove-snapshots", "snapshot-ids": [3]}])).unwrap();
    assert_eq!(logged_ids(&file), [4]);
    assert_eq!(metadata(&file)["refs"], json!({"main": {"snapshot-id": 4, "type": "branch"}}));
}

#[test]
fn a_commit_for_an_earlier_state_is_a_conflict() {
    let file = update(&table(3), json!([add(1), add(2), point("main", 2)])).unwrap();
    assert_eq!(metadata(&file)["next-row-id"], 20);
    for requirement in [
        json!({"type": "assert-table-uuid", "uuid": "00000000-0000-0000-0000-000000000000"}),
        json!({"type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": 1}),
        json!({"type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": null}),
        json!({"type": "assert-ref-snapshot-id", "ref": "side", "snapshot-id": 2}),
        json!({"type": "assert-last-assigned-field-id", "last-assigned-field-id": 2}),
        json!({"type": "assert-current-schema-id", "current-schema-id": 1}),
        json!({"type": "assert-last-assigned-partition-id", "last-assigned-partition-id": 1000}),
        json!({"type": "assert-default-spec-id", "default-spec-id": 1}),
        json!({"type": "assert-default-sort-order-id", "default-sort-order-id": 1}),
    ] {
        assert_eq!(
            commit(&file, json!([requirement]), json!([add(3)])).unwrap_err().status(),
            409,
            "{requirement}"
        );
    }
    for (key, taken) in [("sequence-number", 2), ("first-row-id", 19)] {
        let mut late = add(3);
        late["snapshot"][key] = json!(taken);
        assert_eq!(update(&file, json!([late])).unwrap_err().status(), 409, "{key}");
    }
}

#[test]
fn what_clients_could_not_load_is_refused() {
    let schema =
        |fields: Value| json!({"action": "add-schema", "schema": {"type": "struct", "fields": fields}});
    let spec = |source: i32, transform: &str| {
        let fields = json!([{"source-id": source, "name": "part", "transform": transform}]);
        json!([{"action": "add-spec", "spec": {"fields": fields}}, {"action": "set-default-spec", "spec-id": -1}])
    };
    let location = |location: &str| json!([{"action": "set-location", "location": location}]);
    for updates in [
        json!([{"action": "later"}]),
        json!([{"action": "upgrade-format-version", "format-version": 1}]),
        json!([{"action": "upgrade-format-version", "format-version": 4}]),
        json!([{"action": "set-current-schema", "schema-id": -1}]),
        json!([{"action": "remove-schemas", "schema-ids": [0]}]),
        json!([{"action": "add-snapshot", "snapshot": [1, 2, 3, 4]}]),
        json!([schema(json!([column(1, "a", json!("long")), column(1, "b", json!("long"))]))]),
        json!([schema(json!([column(1, "a", json!("variant"))]))]),
        json!([schema(json!([column(1, "a", json!("integer"))]))]),
        json!([add(1), add(1)]),
        json!([point("main", 1)]),
        spec(2, "identity"),
        spec(1, "day"),
        location("s3://other/orders"),
        location("s3://lake/"),
        location("s3://lake/a/../b"),
        location("s3://lake/*"),
    ] {
        assert_eq!(update(&table(2), updates.clone()).unwrap_err().status(), 400, "{updates}");
    }
}

#[test]
fn a_table_of_format_1_with_the_fewest_fields_is_registered_and_upgraded() {
    let bytes = json!({
        "format-version": 1, "location": "s3a://lake/old/", "last-updated-ms": 5, "last-column-id": 1,
        "schema": {"type": "struct", "fields": [column(1, "id", json!("long"))]},
        "partition-spec": [{"source-id": 1, "name": "id", "transform": "identity"}],
        "current-snapshot-id": 8, "snapshots": [{"snapshot-id": 8, "timestamp-ms": 5, "manifests": []}],
    });
    let mut file = table(1);
    file.bytes = bytes.to_string().into_bytes();
    file.entry = Entry::of_file(Kind::Table, "lake", "old/v1.json", &file.bytes).unwrap();
    assert_eq!(file.entry.folder, "old");
    let found =
        metadata(&update(&file, json!([{"action": "upgrade-format-version", "format-version": 3}])).unwrap());
    assert_eq!(found["partition-specs"][0]["fields"][0]["field-id"], 1000);
    assert_eq!(found["refs"]["main"]["snapshot-id"], 8);
    assert_eq!(found["metadata-log"], json!([{"metadata-file": "s3://lake/old/v1.json", "timestamp-ms": 5}]));
    assert_eq!((&found["next-row-id"], found.get("schema")), (&json!(0), None));
    assert!(Entry::of_file(Kind::View, "lake", "old/v1.json", &file.bytes).is_err());
}

#[test]
fn statistics_and_encryption_keys_come_and_go() {
    let files = json!({"snapshot-id": 1, "statistics-path": "s", "file-size-in-bytes": 2, "file-footer-size-in-bytes": 1, "blob-metadata": []});
    let key = json!({"key-id": "k", "encrypted-key-metadata": "AA=="});
    let updates = json!([
        add(1),
        {"action": "set-statistics", "statistics": files},
        {"action": "set-partition-statistics", "partition-statistics": files},
        {"action": "add-encryption-key", "encryption-key": key},
    ]);
    let lists = |file: &NewFile| {
        ["statistics", "partition-statistics", "encryption-keys"].map(|key| metadata(file)[key].clone())
    };
    let file = update(&table(3), updates).unwrap();
    assert_eq!(lists(&file), [json!([files]), json!([files]), json!([key])]);
    let updates = json!([
        {"action": "remove-statistics", "snapshot-id": 1},
        {"action": "remove-partition-statistics", "snapshot-id": 1},
        {"action": "remove-encryption-key", "key-id": "k"},
    ]);
    assert_eq!(lists(&update(&file, updates).unwrap()), [json!([]), json!([]), Value::Null]);
}

#[test]
fn a_removed_snapshot_takes_only_the_branches_that_still_point_to_it() {
    let file = update(&table(2), json!([add(1), add(2), point("moved", 1), point("old", 1)])).unwrap();
    let removal = json!({"action": "remove-snapshots", "snapshot-ids": [1]});
    let file = update(&file, json!([point("moved", 2), point("new", 1), removal])).unwrap();
    assert_eq!(metadata(&file)["refs"], json!({"moved": {"type": "branch", "snapshot-id": 2}}));
}

#[test]
fn a_schema_that_was_removed_is_new_when_the_same_commit_adds_it_again() {
    let schema =
        |name| json!({"action": "add-schema", "schema": {"fields": [column(1, name, json!("long"))]}});
    let removal = json!({"action": "remove-schemas", "schema-ids": [1]});
    let file = update(&table(2), json!([schema("a"), removal, schema("b"), schema("a")])).unwrap();
    let names = [1, 2].map(|id| metadata(&file)["schemas"][id]["fields"][0]["name"].clone());
    assert_eq!(names, ["b", "a"]);
}

#[test]
fn depth_counts_only_outside_of_strings() {
    let deep = "[".repeat(200) + &"]".repeat(200);
    let error =
        Change::parse_new_namespace(format!(r#"{{"namespace":["a"],"x":{deep}}}"#).as_bytes()).unwrap_err();
    assert!(error.to_string().contains("levels deep"), "{error}");
    assert!(
        Change::parse_new_namespace(format!(r#"{{"namespace":["a"],"x":"\"{deep}"}}"#).as_bytes()).is_ok()
    );
}

#[test]
fn the_stored_form_stays() {
    let text = r#"{"format":1,"counter":7,"namespaces":[{"name":["sales"],"properties":{"a":"b"},"entries":{"orders":{"chosen":true,"folder":"sales/o","file":"metadata/1.json","sha256":"00"},"top":{"view":true,"folder":"v","file":"/else/1.json","sha256":"01"}}},{"name":["sales","old"],"properties":{},"entries":{}}]}"#;
    let catalog = Catalog::parse(text.as_bytes()).unwrap();
    let files: Vec<_> = catalog.entries().map(|(_, entry)| &*entry.file).collect();
    assert_eq!(files, ["sales/o/metadata/1.json", "else/1.json"]);
    assert_eq!(String::from_utf8(catalog.to_bytes()).unwrap(), text);
    let empty =
        text.replace("\"00\"", "\"e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855\"");
    assert!(Catalog::parse(empty.as_bytes()).unwrap().entry(&name("orders")).unwrap().matches(b""));
    assert!(Catalog::parse(text.replace("sales/o", "*").as_bytes()).is_err());
}

#[test]
fn a_change_that_fails_in_part_changes_nothing() {
    let entry = table(2).entry;
    let mut catalog = catalog();
    let new = Replacement::new(name("a"), None, Some(entry.clone()));
    let stale = Replacement::new(name("b"), Some(entry), None);
    assert!(catalog.apply(&Change::Replace(vec![new, stale])).unwrap_err().is_stale());
    assert_eq!(catalog.entries().count(), 0);
}

#[test]
fn only_a_chosen_folder_that_nobody_shares_is_purged() {
    let chosen = create("../a b", json!({})).unwrap().entry;
    assert!(chosen.folder.starts_with("sales/!2E.!2Fa!20b-"), "{}", chosen.folder);
    let inside =
        create("inside", json!({"location": format!("s3://lake/{}/data", chosen.folder)})).unwrap().entry;
    let mut catalog = catalog();
    catalog.apply(&insert(name("chosen"), &chosen)).unwrap();
    catalog
        .apply(&insert(name("own"), &create("own", json!({"location": "s3://lake/own"})).unwrap().entry))
        .unwrap();
    let purge = catalog.purge(&name("chosen")).unwrap();
    catalog.clone().apply(&purge).unwrap();
    assert!(catalog.purge(&name("own")).is_err());
    catalog.apply(&insert(name("inside"), &inside)).unwrap();
    assert!(catalog.purge(&name("chosen")).is_err());
    // The table `inside` was created after the purge was requested, but before it was applied.
    assert!(catalog.apply(&purge).unwrap_err().to_string().contains("sales.inside uses its folder"));
    assert!(catalog.entry(&name("chosen")).is_some());
}

#[test]
fn a_full_catalog_takes_commits_and_drops_but_no_names() {
    let first = table(2);
    let mut catalog = catalog();
    let tables =
        (0..4000).map(|n| Replacement::new(name(&format!("table{n}")), None, Some(first.entry.clone())));
    catalog.apply(&Change::Replace(tables.collect())).unwrap();
    let room = (1 << 20) - catalog.to_bytes().len();
    let filler = Properties::from([("filler".to_owned(), "x".repeat(room - 100))]);
    catalog.apply(&Change::CreateNamespace(namespace("filler"), filler)).unwrap();
    assert!(catalog.apply(&insert(name("more"), &first.entry)).unwrap_err().to_string().contains("is full"));
    let next = update(&first, json!([add(1)])).unwrap().entry;
    for (table, new) in [("table1", Some(next)), ("table2", None)] {
        catalog
            .apply(&Change::Replace(vec![Replacement::new(name(table), Some(first.entry.clone()), new)]))
            .unwrap();
    }
}

#[test]
fn metadata_files_stay_in_the_folder_of_their_table() {
    for (wanted, found) in [("s3://lake/own/files/", "own/files/"), ("s3://lake/other", "own/metadata/")] {
        let more = json!({"location": "s3://lake/own", "properties": {"write.metadata.path": wanted}});
        assert!(create("orders", more).unwrap().entry.file.starts_with(found), "{wanted}");
    }
}

#[test]
fn the_properties_of_a_namespace_cannot_grow_beyond_their_limit() {
    let set = |key: &str| {
        let body = json!({"updates": {key: "x".repeat(40 << 10)}}).to_string();
        Change::parse_properties(namespace("sales"), body.as_bytes()).unwrap()
    };
    let mut catalog = catalog();
    catalog.apply(&set("one")).unwrap();
    assert_eq!(catalog.apply(&set("other")).unwrap_err().status(), 400);
}

#[test]
fn the_optional_fields_of_a_catalog_are_stored_only_if_they_are_set() {
    let old = r#"{"format":1,"counter":7,"namespaces":[{"name":["sales"],"properties":{},"entries":{"orders":{"folder":"o","file":"1","sha256":"00"}}}]}"#;
    let new = old
        .replace(r#""00""#, r#""00","paths":["a/b"],"empty":true,"elsewhere":true,"share":"01""#)
        .replace(r#""entries""#, r#""share":"02","entries""#);
    let catalog = Catalog::parse(new.as_bytes()).unwrap();
    assert_eq!(String::from_utf8(catalog.to_bytes()).unwrap(), new);
    let users = ["a", "a/b/c", "a/bc", "o"].map(|folder| catalog.users_of(folder).count());
    assert_eq!(users, [1, 1, 0, 1]);
    assert_eq!(Catalog::parse(old.as_bytes()).unwrap().to_bytes(), old.as_bytes());
    assert!(Catalog::parse(new.replace("a/b", "a/*").as_bytes()).is_err());
    assert!(Catalog::parse(old.replace(r#"["sales"]"#, r#"["no","parent"]"#).as_bytes()).is_err());
}

#[test]
fn a_path_is_the_innermost_folder_that_a_policy_can_name() {
    for (url, path) in [
        ("s3://lake/a/b/", Some("a/b")),
        ("s3a://lake/a/b*/c", Some("a")),
        ("s3://lake/a/../c", Some("a")),
        ("s3://lake", Some("")),
        ("s3://lakes/a", None),
        ("gs://lake/a", None),
    ] {
        let file = json!({"properties": {"write.data.path": url}}).to_string();
        let places = Places::of("lake", file.as_bytes()).unwrap();
        assert_eq!((places.paths().next(), places.writes_elsewhere), (path, path.is_none()), "{url}");
    }
}

#[test]
fn former_paths_are_found_in_snapshots_and_in_the_metadata_log() {
    let file = json!({
        "snapshots": [{"manifest-list": "s3://lake/first/metadata/1.avro"}, {"manifest-list": "s3://lake/lists/2.avro"}],
        "metadata-log": [{"metadata-file": "s3://lake/second/metadata/1.json"}, {"metadata-file": "s3://lake/inbox/0.json"}],
    });
    assert_eq!(
        Places::of("lake", file.to_string().as_bytes()).unwrap().former_paths,
        ["first", "lists", "second"]
    );
    let scattered: Value =
        (0..500).map(|n| json!({"manifest-list": format!("s3://lake/{n}/1.avro")})).collect();
    let file = json!({"snapshots": scattered}).to_string();
    assert_eq!(Places::of("lake", file.as_bytes()).unwrap().former_paths, [""]);
}

#[test]
fn memory_is_counted_outside_of_strings_wherever_the_pieces_end() {
    let text = br#"{"a":"\"{{{{\\","b":[{},{}]}"#;
    let plain = br#"{"a":"xxxxxxxx","b":[{},{}]}"#;
    for end in 0..text.len() {
        let mut count = MemoryCount::of(&text[..end]);
        count.add(&text[end..]);
        assert_eq!(count.bytes_for_request(), MemoryCount::of(plain).bytes_for_request(), "{end}");
    }
}
