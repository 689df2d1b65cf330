//! Tests of the configuration.

use super::*;
use crate::cluster::ClusterFile;
use crate::fixture::new_disk;
use buckets_ring::plan::Change;
use buckets_s3_core::server::Limits;
use std::path::Path;

fn home(name: &str) -> Option<String> {
    (name == "HOME").then(|| "/home/op".to_owned())
}

fn config(text: &str) -> (tempfile::TempDir, NodeArgs) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("node.toml");
    std::fs::write(&path, text).unwrap();
    (directory, NodeArgs { config: Some(path), ..NodeArgs::default() })
}

const FULL: &str = r#"
    listen = "127.0.0.1:9100"
    metrics_listen = "127.0.0.1:9101"
    console_listen = "127.0.0.1:9103"
    cores = 4
    disks = ["/mnt/disk{1...2}", "/srv/disk3"]
    cache_bytes = "1GiB"
    region = "eu-central-1"
    domains = ["s3.example.com", "localhost"]
    master_keys = "master.keys"
    access_control_lists = true
    compatibility = "minio"
    [log]
    format = "json"
    level = "debug"
    [websites]
    listen = ":9102"
    domains = ["web.example.com"]
    [credentials]
    file = "root.toml"
    [limits]
    connections_per_core_max = 500
    inline_bytes_max = "4KiB"
    upload_age_max = "36h"
"#;

#[test]
fn every_setting_of_the_file_is_used() {
    let (directory, args) = config(FULL);
    let config = args.resolve(home).unwrap();
    assert_eq!(config.listen.to_string(), "127.0.0.1:9100");
    assert_eq!(config.metrics_listen.unwrap().to_string(), "127.0.0.1:9101");
    assert_eq!(config.console_listen.unwrap().to_string(), "127.0.0.1:9103");
    assert_eq!((config.cores, config.cache_bytes), (Some(4), Some(1 << 30)));
    let disks: Vec<String> = config.disks.iter().map(Endpoint::to_string).collect();
    assert_eq!(disks, ["/mnt/disk1", "/mnt/disk2", "/srv/disk3"]);
    assert_eq!((config.region.as_str(), config.log_level.as_str()), ("eu-central-1", "debug"));
    assert_eq!(config.domains, ["s3.example.com", "localhost"]);
    assert!(config.access_control_lists);
    assert_eq!(config.compatibility, Compatibility::Minio);
    let websites = config.websites.unwrap();
    assert_eq!((websites.listen.port(), websites.domains), (9102, vec!["web.example.com".to_owned()]));
    assert_eq!(config.log_format, LogFormat::Json);
    assert_eq!(config.credentials_file, directory.path().join("root.toml"));
    assert_eq!(config.master_keys, Some(KeySource::File(directory.path().join("master.keys"))));
    assert_eq!(config.limits.connections_per_core_max, Some(500));
    assert_eq!(config.inline_bytes_max, 4096);
    assert_eq!(config.upload_age_max, Some(Duration::from_secs(36 * 3600)));
}

#[test]
fn the_documented_example_is_valid_and_has_the_default_limits() {
    let page = include_str!("../../../../docs/reference/configuration.md");
    let example = page.split("```").find_map(|block| block.strip_prefix("toml\n")).unwrap();
    let (_directory, args) = config(example);
    let server = Limits::default();
    let defaults = LimitsSection {
        connections_per_core_max: u32::try_from(server.connections_max).ok(),
        requests_per_core_max: u32::try_from(server.in_flight_max).ok(),
        busy_caller_percent_min: Some(server.busy_caller_percent_min),
        inline_bytes_max: Some(ByteSize(INLINE_BYTES_DEFAULT as u64)),
        shutdown_seconds_max: u32::try_from(SHUTDOWN_DEFAULT.as_secs()).ok(),
        upload_age_max: Some(UPLOAD_AGE_DEFAULT),
        heal_after: Some(HEAL_AFTER_DEFAULT),
        pack_after: Some(PACK_AFTER_DEFAULT),
        scrub_every: Some(SCRUB_EVERY_DEFAULT),
        scrub_rate_max: Some(SCRUB_RATE_DEFAULT),
        access_log_every: Some(AgeLimit(Some(server.access_log_every))),
    };
    assert_eq!(ConfigFile::load(&args.config.unwrap()).unwrap().limits, defaults);
}

#[test]
fn there_can_be_several_identity_providers() {
    let names = |text: &str| {
        let (_directory, args) = config(&format!("disks = [\"/d\"]\n{text}"));
        let openid = args.resolve(home).map(|config| config.openid);
        openid.map(|found| found.into_iter().map(|section| section.name).collect::<Vec<_>>())
    };
    let settings = "issuer = \"https://id.example.com\"\naudience = \"buckets\"\n";
    assert!(names("").unwrap().is_empty());
    assert_eq!(names(&format!("[openid]\n{settings}")).unwrap(), [""]);
    let two = format!("[[openid]]\n{settings}[[openid]]\nname = \"Partners\"\n{settings}");
    assert_eq!(names(&two).unwrap(), ["", "Partners"]);
    for (wrong, section) in [(format!("[openid]\n{settings}"), "[openid]"), (two, "[[openid]]")] {
        let error = names(&format!("{wrong}isuer = \"\"")).unwrap_err().to_string();
        assert!(error.contains(&format!("(isuer in {section}): unknown field `isuer`")), "{error}");
    }
}

#[test]
fn a_configured_server_without_tls_needs_the_permission_that_the_refusal_names() {
    for (kind, setting, text) in [
        (
            "replication",
            "replication.targets.a",
            "[replication.targets]\na = 'HTTP://key:hidden@HOST/bucket'",
        ),
        ("kms", "kms.vault", "[kms]\nvault = 'http://HOST:8200'\ntoken_file = 'token'"),
        (
            "openid",
            "openid.issuer",
            "[openid]\nissuer = 'http://HOST'\naudience = 'a'\nrole_policy = 'readonly'",
        ),
        (
            "openid",
            "openid.keys_url",
            "[openid]\nissuer = 'https://a'\naudience = 'a'\nkeys_url = 'http://HOST'",
        ),
    ] {
        let (_directory, local) = config(&format!("disks = ['/d']\n{}", text.replace("HOST", "127.0.0.1")));
        local.resolve(home).unwrap();
        let (_directory, args) =
            config(&format!("disks = ['/d']\n{}", text.replace("HOST", "other.example")));
        let with_flag =
            |kind: &str| NodeArgs { allow_http_to: vec![kind.to_owned()], ..args.clone() }.resolve(home);
        let error = with_flag("sites").unwrap_err().to_string();
        assert!(error.starts_with(setting) && !error.contains("hidden"), "{error}");
        assert!(
            error.ends_with(&format!("--allow-http-to {kind} or BUCKETS_ALLOW_HTTP_TO={kind}")),
            "{error}"
        );
        assert!(with_flag(kind).unwrap().openid.iter().all(|provider| provider.allows_http));
        assert!(
            with_flag("all")
                .unwrap_err()
                .to_string()
                .starts_with("allow_http_to: expected one of gateways, kms")
        );
        let with_variable = |name: &str| match name {
            "BUCKETS_ALLOW_HTTP_TO" => Some(format!("sites, {kind}")),
            _ => home(name),
        };
        args.resolve(with_variable).unwrap();
    }
}

#[test]
fn a_provider_has_an_unnamed_claim_unless_its_section_names_both() {
    let unnamed = |text: &str| {
        let (_directory, args) = config(&format!("disks = ['/d']\n{text}"));
        Vec::from_iter(args.resolve(home).unwrap().openid.iter().map(|section| section.has_unnamed_claim))
    };
    let one = "issuer = 'https://id.example.com'\naudience = 'buckets'\npolicy_claim = 'policy'\n";
    assert_eq!(unnamed(&format!("[openid]\n{one}")), [true]);
    assert_eq!(unnamed(&format!("[[openid]]\n{one}group_claim = ''\n[[openid]]\n{one}")), [false, true]);
}

#[test]
fn a_variable_overrides_the_file_and_a_flag_overrides_both() {
    let (_directory, args) = config("disks = [\"/d\"]\nflush = \"background\"\nadmit_empty_disks = true");
    let chosen = |args: &NodeArgs, flush: &str, admit: &str| {
        let env = |name: &str| match name {
            "BUCKETS_FLUSH" => Some(flush.to_owned()),
            "BUCKETS_ADMIT_EMPTY_DISKS" => Some(admit.to_owned()),
            _ => home(name),
        };
        args.clone().resolve(env).map(|config| (config.flush.unwrap(), config.admits_empty_disks))
    };
    assert_eq!(chosen(&args, "", "").unwrap(), (FlushMode::Background, true));
    assert_eq!(chosen(&args, "always", "off").unwrap(), (FlushMode::Always, false));
    let args = NodeArgs { flush: Some(FlushMode::Background), admit_empty_disks: true, ..args };
    assert_eq!(chosen(&args, "always", "off").unwrap(), (FlushMode::Background, true));
    let error = chosen(&args, "", "maybe").unwrap_err().to_string();
    assert_eq!(error, "BUCKETS_ADMIT_EMPTY_DISKS is neither on nor off");
}

#[test]
fn the_public_url_comes_from_the_flag_or_the_file_and_gains_the_path_prefix() {
    let (_directory, args) =
        config("disks = [\"/d\"]\npath_prefix = \"/s3\"\npublic_url = \"https://file.test/\"");
    let chosen = |flag: Option<&str>| {
        let args = NodeArgs { public_url: flag.map(str::to_owned), ..args.clone() };
        args.resolve(home).map(|config| config.public_url.unwrap().with_prefix(config.path_prefix.as_ref()))
    };
    assert_eq!(chosen(None).unwrap(), "https://file.test/s3");
    assert_eq!(chosen(Some("http://flag.test:81/own")).unwrap(), "http://flag.test:81/own");
    for wrong in ["flag.test", "ftp://flag.test", "https://user:word@flag.test", "https://flag.test/?a"] {
        assert!(
            chosen(Some(wrong)).unwrap_err().to_string().starts_with("public_url: write a URL"),
            "{wrong}"
        );
    }
}

#[test]
fn the_path_prefix_comes_from_the_flag_the_variable_or_the_file() {
    let (_directory, args) = config("disks = [\"/d\"]\npath_prefix = \"/file/\"");
    let chosen = |flag: Option<&str>, variable: &str| {
        let env =
            |name: &str| if name == "BUCKETS_PATH_PREFIX" { Some(variable.to_owned()) } else { home(name) };
        let args = NodeArgs { path_prefix: flag.map(str::to_owned), ..args.clone() };
        args.resolve(env).map(|config| config.path_prefix.map(|prefix| prefix.as_str().to_owned()))
    };
    assert_eq!(chosen(None, "").unwrap().as_deref(), Some("/file"));
    assert_eq!(chosen(None, "/variable").unwrap().as_deref(), Some("/variable"));
    assert_eq!(chosen(Some("/flag"), "/variable").unwrap().as_deref(), Some("/flag"));
    assert_eq!(chosen(Some("/"), "/variable").unwrap(), None);
    let error = chosen(Some("s3"), "").unwrap_err().to_string();
    assert!(error.starts_with("path_prefix: `s3` cannot be used: write a path such as /s3"), "{error}");
}

#[test]
fn flags_override_the_file() {
    let (_directory, args) = config(FULL);
    let args = NodeArgs {
        disks: vec!["/other".to_owned()],
        listen: Some(":9200".to_owned()),
        metrics_listen: Some(":9201".to_owned()),
        cores: Some(2),
        cache: Some(ByteSize(1)),
        domains: vec!["s3.test".to_owned()],
        log_format: Some(LogFormat::Human),
        compatibility: Some(Compatibility::Aws),
        upload_age_max: Some(AgeLimit(None)),
        ..args
    };
    let config = args.resolve(home).unwrap();
    assert_eq!(config.listen, every_address(9200));
    assert_eq!(config.metrics_listen, Some(every_address(9201)));
    assert_eq!((config.cores, config.cache_bytes, config.disks.len()), (Some(2), Some(1), 1));
    assert_eq!(config.domains, ["s3.test"]);
    assert_eq!(config.upload_age_max, None);
    assert_eq!(config.log_format, LogFormat::Human);
    assert_eq!(config.compatibility, Compatibility::Aws);
}

#[test]
fn without_a_file_there_are_defaults() {
    let config =
        NodeArgs { disks: vec!["/d{1...4}".to_owned()], ..NodeArgs::default() }.resolve(home).unwrap();
    assert_eq!(config.listen, every_address(9000));
    assert_eq!((config.cores, config.cache_bytes), (None, None));
    assert_eq!(config.upload_age_max, Some(Duration::from_secs(7 * 86_400)));
    assert_eq!(config.pack_after, Some(Duration::from_secs(180)));
    assert_eq!(config.compatibility, Compatibility::Aws);
    assert_eq!(config.credentials_file, Path::new("/home/op/.config/buckets/credentials.toml"));
    assert!(!config.dev);
}

#[test]
fn dev_has_four_disks_and_keeps_its_credentials_beside_them() {
    let config = NodeArgs { dev: Some("/tmp/try".into()), ..NodeArgs::default() }.resolve(home).unwrap();
    assert_eq!(config.disks[3].path(), "/tmp/try/disk4");
    assert_eq!(config.credentials_file, Path::new("/tmp/try/credentials.toml"));
    assert!(config.dev && config.listen.ip().is_loopback());
}

#[test]
fn master_keys_come_from_the_environment_unless_a_setting_names_them() {
    let source = |master_keys: Option<&str>, dev: Option<&str>| {
        let master_keys = master_keys.map(Into::into);
        let dev = dev.map(Into::into);
        let args = NodeArgs { disks: vec!["/d{1...4}".to_owned()], master_keys, dev, ..NodeArgs::default() };
        let env = |name: &str| if name == MASTER_KEYS_VARIABLE { Some("ab".to_owned()) } else { home(name) };
        args.resolve(env).unwrap().master_keys
    };
    assert_eq!(source(None, None), Some(KeySource::Environment));
    assert_eq!(source(None, Some("/tmp/try")), Some(KeySource::Environment));
    assert_eq!(source(Some("/keys"), None), Some(KeySource::File("/keys".into())));
}

/// Writes a configuration file beside a cluster file with two nodes. This machine is the first of these
/// nodes.
fn in_cluster(text: &str) -> (tempfile::TempDir, NodeArgs) {
    let (directory, args) = config(text);
    let patterns = ["http://127.0.0.1:9100/d{1...2}", "http://192.0.2.1:9100/d{1...2}"];
    std::fs::write(directory.path().join("cluster.toml"), crate::cluster::tests::text(&patterns)).unwrap();
    (directory, args)
}

#[test]
fn a_cluster_file_beside_the_configuration_names_the_disks() {
    let (directory, args) = in_cluster("cluster = \"cluster.toml\"");
    let config = args.resolve(home).unwrap();
    let disks: Vec<String> = config.disks.iter().map(Endpoint::to_string).collect();
    assert_eq!(disks, ["http://127.0.0.1:9100/d1", "http://127.0.0.1:9100/d2"]);
    let cluster = config.cluster.unwrap();
    assert_eq!(cluster.node, Some("127.0.0.1:9100".parse().unwrap()));
    assert_eq!(cluster.file, ClusterFile::load(&directory.path().join("cluster.toml")).unwrap());
}

#[test]
fn a_cluster_file_is_no_configuration() {
    let (directory, _) = in_cluster("");
    let error = ConfigFile::load(&directory.path().join("cluster.toml")).unwrap_err().to_string();
    assert!(error.contains("cluster.toml is a cluster file, not"), "{error}");
}

#[test]
fn a_node_that_was_added_later_names_its_disks() {
    let (_directory, args) =
        in_cluster("cluster = \"cluster.toml\"\nnode = \"node9:9100\"\ndisks = [\"/e{1...2}\"]");
    let config = args.resolve(home).unwrap();
    let disks: Vec<String> = config.disks.iter().map(Endpoint::to_string).collect();
    assert_eq!(disks, ["http://node9:9100/e1", "http://node9:9100/e2"]);
    assert_eq!(config.cluster.unwrap().node, Some("node9:9100".parse().unwrap()));
}

#[test]
fn the_stored_topology_corrects_the_disks_of_a_node() {
    let (directory, args) = in_cluster("cluster = \"cluster.toml\"\nnode = \"node9:9100\"");
    let path = |name: &str| directory.path().join(name).display().to_string();
    let file = ClusterFile::load(&directory.path().join("cluster.toml")).unwrap();
    let new_disk =
        |number: u8| new_disk(number, &format!("http://node9:9100{}", path(&format!("e{number}"))));
    let added = Change::AddSet { disks: (1..5).map(new_disk).collect() };
    let topology = file.topology().after(&added).unwrap();
    std::fs::create_dir_all(directory.path().join("e1/.buckets.sys")).unwrap();
    std::fs::write(directory.path().join("e1/.buckets.sys/topology.json"), topology.to_bytes()).unwrap();
    let disks = NodeArgs { disks: vec![path("e1")], ..args }.resolve(home).unwrap().disks;
    assert_eq!(disks, (1..5).map(|number| new_disk(number).endpoint).collect::<Vec<_>>());
}

#[test]
fn cluster_file_and_node_can_be_flags() {
    let (directory, _) = in_cluster("");
    let args = NodeArgs {
        cluster: Some(directory.path().join("cluster.toml")),
        node: Some("192.0.2.1:9100".to_owned()),
        ..NodeArgs::default()
    };
    let config = args.clone().resolve(home).unwrap();
    assert_eq!(config.disks[1].to_string(), "http://192.0.2.1:9100/d2");
    assert_eq!(config, args.resolve(home).unwrap());
}

#[test]
fn a_gateway_has_the_cluster_but_no_disks() {
    let (_directory, args) =
        in_cluster("cluster = \"cluster.toml\"\ngateway = true\nlisten = \"127.0.0.1:9100\"");
    let config = args.resolve(home).unwrap();
    assert_eq!((config.disks, config.cluster.unwrap().node), (Vec::new(), None));
    let (_directory, args) = in_cluster("cluster = \"cluster.toml\"");
    let config = NodeArgs { gateway: true, ..args }.resolve(home).unwrap();
    assert_eq!(config.cluster.unwrap().node, None);
}

#[test]
fn tls_files_are_required_exactly_with_https() {
    let files = "[tls]\nca = \"ca.pem\"\ncertificate = \"/etc/node.pem\"\nkey = \"node.key\"";
    let whole = format!("cluster = \"cluster.toml\"\n{files}");
    let with_https = |text: &str| {
        let (directory, args) = in_cluster(text);
        let path = directory.path().join("cluster.toml");
        let cluster = std::fs::read_to_string(&path).unwrap().replace("http://", "https://");
        std::fs::write(path, cluster).unwrap();
        (directory, args)
    };
    let (directory, args) = with_https(&whole);
    let key = Some(PathBuf::from("/flag.key"));
    let config = NodeArgs { tls_key: key, ..args }.resolve(home).unwrap();
    let expected = TlsFiles {
        ca: directory.path().join("ca.pem"),
        certificate: "/etc/node.pem".into(),
        key: "/flag.key".into(),
    };
    assert_eq!(config.tls, Some(expected));
    for ((_directory, args), named) in [
        (with_https("cluster = \"cluster.toml\""), "tls: the endpoints in"),
        (with_https(&whole.replace("key =", "#")), "tls.key: it is missing"),
        (in_cluster(&whole), "remove `tls`"),
        (in_cluster(&format!("disks = [\"/d\"]\n{files}")), "tls: it requires a cluster file"),
    ] {
        let error = args.resolve(home).unwrap_err().to_string();
        assert!(error.contains(named), "{named}: {error}");
    }
}

#[test]
fn contradicting_settings_are_refused() {
    for (text, named) in [
        ("cluster = \"cluster.toml\"\nnode = \"node9:9100\"", "`node9:9100` is not in"),
        ("cluster = \"cluster.toml\"\nnode = \"127.0.0.1:9100\"\ngateway = true", "gateway: "),
        ("cluster = \"cluster.toml\"\nlisten = \"127.0.0.1:9100\"", "listen: port 9100"),
        (
            "cluster = \"cluster.toml\"\nmetrics_listen = \"127.0.0.1:9100\"",
            "metrics_listen: port 9100 is used",
        ),
        ("cluster = \"elsewhere.toml\"", "elsewhere.toml cannot be read"),
        ("disks = [\"/d\"]\nnode = \"127.0.0.1:9100\"", "node: it requires a cluster file"),
        ("gateway = true", "gateway: it requires a cluster file"),
    ] {
        let (_directory, args) = in_cluster(text);
        let error = args.resolve(home).unwrap_err().to_string();
        assert!(error.contains(named), "{text}: {error}");
    }
}

#[test]
fn an_error_is_one_line_with_its_position_and_without_secrets() {
    let (_directory, args) = config("listen = \"a:1\"\n[credentials]\nsecret_key = 987654321\n");
    let error = args.resolve(home).unwrap_err().to_string();
    assert!(error.contains("node.toml is not valid: line 3 (secret_key in [credentials]): "), "{error}");
    assert!(!error.contains("987654321") && !error.contains('\n'), "{error}");
}

#[test]
fn errors_name_the_setting() {
    let refused = |text: &str| {
        let (_directory, args) = config(text);
        args.resolve(home).unwrap_err().to_string()
    };
    for (text, named) in [
        ("", "no disks"),
        ("disks = [\"/d\"]\nlissten = \"x\"", "lissten"),
        ("disks = [\"/d\"]\nlisten = \"nonsense\"", "listen"),
        ("disks = [\"/d\"]\nmetrics_listen = \"nonsense\"", "metrics_listen: `nonsense` is not"),
        ("disks = [\"/d\"]\nmetrics_listen = \":9000\"", "metrics_listen: port 9000 is used"),
        ("disks = [\"/d\"]\n[websites]\nlisten = \":9000\"", "websites.listen: port 9000 is used"),
        ("disks = [\"/d\"]\ncores = 0", "cores"),
        ("disks = [\"/d\"]\nregion = \"a b\"", "region"),
        ("disks = [\"/d\"]\ndomains = [\"s3.example.com:9000\"]", "domains: `s3.example.com:9000`"),
        ("disks = [\"/d\"]\ndomains = [\".s3.example.com\"]", "domains"),
        ("disks = [\"/d\"]\ndomains = [\"192.168.1.1\"]", "domains"),
        ("disks = [\"/d\"]\ncache_bytes = \"lots\"", "cache_bytes"),
        ("disks = [\"/d\", \"/d/\"]", "twice"),
        ("disks = [\"http://n1:9000/d\"]", "URL"),
        ("disks = [\"/d{1..4}\"]", "range"),
        ("disks = [\"/d\"]\n[limits]\ninline_bytes_max = \"1025KiB\"", "inline_bytes_max"),
        ("disks = [\"/d\"]\n[limits]\nscrub_rate_max = 0", "scrub_every"),
        (
            "disks = [\"/d\"]\n[limits]\nconnections_per_core_max = 0",
            "connections_per_core_max: must not be 0",
        ),
        ("disks = [\"/d\"]\n[limits]\nrequests_per_core_max = 0", "requests_per_core_max: must not be 0"),
        ("disks = [\"/d\"]\n[limits]\naccess_log_every = \"never\"", "access_log_every: must not be"),
        ("disks = [\"/d\"]\n[telemetry]\ntraces = \"http://collector\"\none_in = 0", "one_in: must not be 0"),
        ("disks = [\"/d\"]\n[limits]\nheal_after = \"0s\"", "(heal_after in [limits]): `0s` is not an age"),
        ("disks = [\"/d\"]\n[limits]\nbusy_caller_percent_min = 0", "from 1 to 100"),
        ("disks = [\"/d\"]\n[log]\nformat = \"xml\"", "format"),
        ("disks = [\"/d\"]\n[log]\nlevel = \"warning\"", "log.level: `warning` is neither a level"),
    ] {
        assert!(refused(text).contains(named), "{text}: {}", refused(text));
    }
    let missing = NodeArgs { config: Some("/does/not/exist.toml".into()), ..NodeArgs::default() };
    assert!(missing.resolve(home).unwrap_err().to_string().contains("/does/not/exist.toml"));
}

#[test]
fn removed_names_are_refused_with_what_to_write_instead() {
    let file = |text: &str| config(&format!("disks = [\"/d\"]\n{text}"));
    let (_directory, args) = file("[limits]\nbody_bytes_per_core_max = \"64MiB\"");
    let error = args.resolve(home).unwrap_err().to_string();
    assert!(error.contains("had no effect and was removed; delete it from"), "{error}");

    let (_directory, args) = file("");
    let with_filter =
        |path: &str| NodeArgs { log_level: Some(format!("info,{path}=debug")), ..args.clone() }.resolve(home);
    for (former, present) in [
        ("buckets_s3::server::sites", "buckets_s3_services::"),
        ("buckets_tools::server::first_start", "buckets_tools_node::minio_cli"),
        ("buckets_tools::daemon", "buckets_tools_node::"),
        ("buckets_engine::core::groups", "buckets_engine::core::raft::groups"),
    ] {
        let error = with_filter(former).unwrap_err().to_string();
        assert!(error.ends_with(present), "{error}");
        assert!(with_filter(present).is_ok(), "{present}");
    }
    // The manual names this prefix, which selects all crates of the S3 server.
    assert!(with_filter("buckets_s3").is_ok());
}

#[test]
fn a_configuration_is_read_however_it_was_saved() {
    let (directory, args) = config(FULL);
    let clean = args.clone().resolve(home).unwrap();
    let text = format!("\u{feff}# ü{}", FULL.replace('\n', "\r"));
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), &utf16] {
        std::fs::write(directory.path().join("node.toml"), bytes).unwrap();
        assert_eq!(args.clone().resolve(home).unwrap(), clean);
    }
}

#[test]
fn relative_disks_of_a_flag_are_in_the_working_directory_and_those_of_the_file_beside_it() {
    let (directory, args) = config("disks = [\"d{1...2}\", \"/d\"]");
    let paths = |args: NodeArgs| -> Vec<PathBuf> {
        args.resolve(home).unwrap().disks.iter().map(|disk| disk.path().into()).collect()
    };
    let beside = directory.path().canonicalize().unwrap();
    assert_eq!(paths(args.clone()), [beside.join("d1"), beside.join("d2"), "/d".into()]);
    assert_eq!(
        paths(NodeArgs { disks: vec!["e".to_owned()], ..args }),
        [std::env::current_dir().unwrap().join("e")]
    );
}
