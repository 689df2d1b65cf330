//! Deployments and servers for tests.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

use crate::verdict::SetHealth;
use buckets_admin_api::{
    AfterLoss, DiskCondition, DiskInfo, DomainFailures, FlushMode, FullnessInfo, HealthInfo, LatencyInfo,
    NodeCondition, NodeInfo, PartitionsInfo, Placements, RepairInfo, ScrubInfo, ScrubState, ServerInfo,
    SetInfo, SpaceInfo,
};
use buckets_ring::id::{DeploymentId, DiskUuid};
use buckets_ring::topology::{FailureDomain, NewDisk, NodeLabels, TopologySet};
use buckets_ring::{MemberState, TopologyJson};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, channel};

pub fn new_disk(number: u8, endpoint: &str) -> NewDisk {
    NewDisk {
        uuid: DiskUuid::from_bytes([number; 16]),
        endpoint: endpoint.parse().unwrap(),
        capacity_bytes: 0,
    }
}

/// Builds a topology with one erasure set that consists of `disks`.
pub fn topology(coding: &str, disks: Vec<NewDisk>, partitions: u16) -> TopologyJson {
    let set = TopologySet::new(0, coding.parse().unwrap(), disks);
    TopologyJson::found(DeploymentId::from_bytes([1; 16]), vec![set], Some(partitions))
}

/// Builds the server info of a deployment with two nodes of two disks each, in one 2+2 set.
pub fn info(conditions: [DiskCondition; 4]) -> ServerInfo {
    let well = conditions.iter().filter(|condition| **condition == DiskCondition::Ok).count() as u8;
    let erasure = "2+2".parse().unwrap();
    let health = SetHealth::of(erasure, well);
    let disk = |(number, condition): (u16, DiskCondition)| DiskInfo {
        slot: number.into(),
        corruptions: None,
        number,
        draining: false,
        lost: false,
        uuid: DiskUuid::from_bytes([number as u8; 16]),
        endpoint: format!("n{}:9100/mnt/disk{number}", number % 2 + 1),
        node: Some(format!("n{}:9100", number % 2 + 1)),
        path: format!("/mnt/disk{number}"),
        condition,
        table_damaged: false,
        slow: number == 1,
        latency: match number {
            1 => LatencyInfo { read_micros: Some(412), write_micros: Some(12_345), flush_micros: None },
            _ => LatencyInfo::default(),
        },
        reason: (condition != DiskCondition::Ok).then(|| format!("/mnt/disk{number} failed")),
        total_bytes: (condition == DiskCondition::Ok).then_some(1 << 30),
        free_bytes: (condition == DiskCondition::Ok).then_some(1 << 29),
        stored_bytes: (condition == DiskCondition::Ok).then_some(1 << 28),
        health: match number {
            1 => HealthInfo { temperature: Some(41), wear_percent: Some(7), ..HealthInfo::default() },
            _ => HealthInfo::default(),
        },
        fullness: FullnessInfo::HasSpace,
        entries_behind: 0,
        damage_found: Some(3),
        scrub: (condition == DiskCondition::Ok).then(|| ScrubInfo {
            state: ScrubState::Scheduled,
            verified: f64::from(number) / 4.0,
            ..ScrubInfo::default()
        }),
    };
    let node = |number: u32| NodeInfo {
        name: format!("n{number}:9100"),
        labels: NodeLabels { zone: None, rack: (number == 2).then(|| "r7".to_owned()) },
        own: number == 1,
        condition: NodeCondition::Up,
        heal_delay: None,
        slow: false,
        clock_error_seconds: Some(0),
        leads: Some(6),
        needed_by_uploads: 0,
        cores: Some(4),
        newest_level: Some(2),
        version: Some("0.1.0".to_owned()),
        uptime_seconds: Some(3700),
        disks_in_service: 2,
        disks_total: 2,
        round_trip_micros: (number == 2).then_some(412),
        connections: None,
        refused: None,
        repairs: None,
    };
    ServerInfo {
        version: "0.1.0".to_owned(),
        deployment_id: DeploymentId::from_bytes([1; 16]),
        generation: 1,
        level: Some(1),
        uptime_seconds: 3700,
        can_finish_upgrade: false,
        deployment_key: None,
        verdict: health.verdict,
        summary: String::new(),
        attention: Vec::new(),
        not_ready: None,
        nodes: vec![node(1), node(2)],
        sets: vec![SetInfo {
            set: 0,
            erasure,
            class: None,
            state: MemberState::Active,
            verdict: health.verdict,
            failures_tolerated: health.failures_tolerated,
            device_failures_tolerated: health.failures_tolerated,
            no_redundancy: false,
            writable: well >= erasure.needed_for_writes(0),
            keeps_reserve: false,
            full: false,
            degraded_objects: None,
            disks: (0..).zip(conditions).map(disk).collect(),
            space: SpaceInfo {
                stored_bytes: u64::from(well) << 28,
                free_bytes: 1 << 30,
                unknown_disks: 4 - u32::from(well),
            },
            after_loss: AfterLoss::TooFewDisks { disks_to_add: 1 },
            tolerates: Some(DomainFailures {
                reads_and_writes: None,
                reads: Some(FailureDomain::Node),
                is_limited_by_space: false,
            }),
            placements: Placements::new([vec![0, 1, 2, 3]]),
            former_codes: Vec::new(),
        }],
        partitions: PartitionsInfo::default(),
        moves: 0,
        moves_wait_for: Vec::new(),
        moves_lack_space_on: Vec::new(),
        moves_wait_until: None,
        waiting_disks: 0,
        recoded: Vec::new(),
        recoding_waits_for: Vec::new(),
        throttle: Default::default(),
        keeps_reserve: false,
        repairs: Some(RepairInfo::default()),
        unreadable: Vec::new(),
        remotes: Vec::new(),
        sites: Vec::new(),
        flush: FlushMode::Always,
        lacks_only_flushes: false,
        last_backup: None,
        sftp: None,
        is_as_minio: None,
        judgement: None,
        migrations: BTreeMap::new(),
        key_service_failures: Vec::new(),
        events_dropped: 0,
        set_aside_events: BTreeMap::new(),
        damage: Default::default(),
        late_targets: Vec::new(),
        failing_work: Vec::new(),
        machines: Vec::new(),
        expirations: None,
        backlogs: Vec::new(),
        cached_bytes: 0,
    }
}

/// Captures the human-readable output that `write` produces, escaped as for a terminal.
pub fn written(write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> String {
    let mut out = Vec::new();
    write(&mut crate::text::escape::Escaped(&mut out)).unwrap();
    String::from_utf8(out).unwrap()
}

/// Formats an HTTP 200 response with this body.
pub fn ok(body: &str) -> String {
    format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

/// Starts a mock server that sends the given responses, one per connection. Returns its URL, and a receiver
/// for the requests that it gets.
pub fn serve(answers: Vec<String>) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let (requests_tx, requests) = channel();
    std::thread::spawn(move || {
        for answer in answers {
            let (mut stream, _) = listener.accept().unwrap();
            let request = read_request(&mut stream);
            // The send may fail, because not every test keeps the receiver for the requests.
            let _ = requests_tx.send(request);
            stream.write_all(answer.as_bytes()).unwrap();
        }
    });
    (endpoint, requests)
}

fn read_request(stream: &mut TcpStream) -> String {
    let mut request = Vec::new();
    let mut buffer = [0; 4096];
    loop {
        let read = stream.read(&mut buffer).unwrap();
        request.extend_from_slice(&buffer[..read]);
        let text = String::from_utf8_lossy(&request);
        let Some((head, body)) = text.split_once("\r\n\r\n") else { continue };
        let (_, length) = head.split_once("content-length: ").unwrap();
        if body.len() == length.lines().next().unwrap().parse::<usize>().unwrap() {
            return text.into_owned();
        }
    }
}
