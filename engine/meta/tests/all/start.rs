//! After a start all groups soon have a leader, and leadership returns to the preferred disks.

use crate::cluster::{Cluster, Layout};
use buckets_env::sim::{DiskFaults, sweep};
use buckets_meta::Role;
use std::time::Duration;

#[test]
fn all_groups_of_a_killed_node_have_leaders_within_half_a_second() {
    sweep(0..6, |seed| {
        for (cores, disks) in [(1, 1), (2, 4), (3, 5)] {
            let cluster = Cluster::new(seed, Layout::new(1, cores, disks, 8));
            cluster.until(Duration::from_secs(3), "leaders", || {
                cluster.groups().all(|group| cluster.leader(group).is_some())
            });
            for value in 0..20 {
                for group in cluster.groups() {
                    assert_eq!(cluster.put(group, 1, value), Some(true));
                }
            }
            cluster.crash(0);
            cluster.start(0);
            let began = cluster.now();
            cluster.until(Duration::from_millis(500), "leaders", || {
                cluster.groups().all(|group| cluster.leader(group).is_some())
            });
            for group in cluster.groups() {
                let preferred = cluster.preference(group)[0];
                let (_, host) = cluster.host_of(preferred).unwrap();
                assert_eq!(host.leader(group), Some(preferred), "after {:?}", cluster.now().since(began));
            }
        }
    });
}

#[test]
fn a_missing_preferred_disk_delays_the_start_by_less_than_a_second() {
    sweep(0..10, |seed| {
        let cluster = Cluster::new(seed, Layout::new(1, 2, 4, 4));
        cluster.run_for(Duration::from_secs(2));
        cluster.crash(0);
        let missing = cluster.places[seed as usize % 4].disk;
        cluster.missing.borrow_mut().insert(missing);
        cluster.start(0);
        cluster.until(Duration::from_millis(900), "leaders", || {
            cluster.groups().all(|group| cluster.leader(group).is_some())
        });
    });
}

#[test]
fn other_disks_lead_the_groups_of_a_failed_disk_at_once() {
    sweep(0..10, |seed| {
        let cluster = Cluster::new(seed, Layout::new(1, 2, 4, 4));
        cluster.run_for(Duration::from_secs(2));
        let group = cluster.groups().next().unwrap();
        let leader = cluster.preference(group)[0];
        let (_, host) = cluster.host_of(leader).unwrap();
        assert_eq!(host.leader(group), Some(leader));
        host.stop_disk(leader);
        cluster.until(Duration::from_millis(200), "another leader", || {
            cluster.leader(group).is_some_and(|(_, host)| host.leader(group) != Some(leader))
        });
        assert_eq!(cluster.put(group, 1, 7), Some(true));
    });
}

/// The cores of an idle cluster leave out most ticks. The seeds crash the node at different times between two
/// ticks.
#[test]
fn an_idle_cluster_keeps_its_leaders_and_replaces_a_lost_one_on_time() {
    sweep(0..10, |seed| {
        let cluster = Cluster::new(seed, Layout::new(4, 1, 1, 4));
        let terms = || -> Option<Vec<u64>> {
            cluster.groups().map(|group| cluster.leader(group)?.1.leader_term(group)).collect()
        };
        cluster.run_for(Duration::from_secs(10));
        let before = terms().unwrap();
        cluster.run_for(Duration::from_millis(10_000 + 23 * seed));
        assert_eq!(terms(), Some(before));
        cluster.crash(0);
        cluster.run_for(Duration::from_millis(700));
        assert_eq!(terms(), None, "an election began early");
        cluster.until(Duration::from_millis(800), "another leader", || terms().is_some());
    });
}

#[test]
fn leadership_returns_to_the_preferred_disk() {
    sweep(0..5, |seed| {
        let cluster = Cluster::new(seed, Layout::new(3, 1, 1, 3));
        cluster.run_for(Duration::from_secs(4));
        cluster.crash(0);
        cluster.until(Duration::from_secs(5), "other leaders", || {
            cluster.groups().all(|group| cluster.leader(group).is_some())
        });
        for group in cluster.groups() {
            assert_eq!(cluster.put(group, 1, 7), Some(true));
        }
        // Stay down for longer than a flush may take. The absent disk must not be mistaken for a slow disk.
        cluster.run_for(Duration::from_secs(3));
        cluster.start(0);
        cluster.until(Duration::from_secs(20), "the preferred leaders", || {
            cluster.groups().all(|group| {
                let preferred = cluster.preference(group)[0];
                let Some((_, host)) = cluster.host_of(preferred) else { return false };
                host.status(group)
                    .iter()
                    .any(|status| status.role == Role::Leader && status.disk == preferred)
            })
        });
    });
}

/// In a quiet group, the next leader observes too few flushes of the slow disk to detect that it is slow.
#[test]
fn leadership_of_a_quiet_group_stays_away_from_a_slow_disk() {
    sweep(0..3, |seed| {
        let cluster = Cluster::new(seed, Layout::new(3, 1, 1, 1));
        let group = cluster.groups().next().unwrap();
        cluster.run_for(Duration::from_secs(4));
        let term = || cluster.leader(group).and_then(|(_, host)| host.leader_term(group)).unwrap();
        let before = term();
        let preferred = cluster.preference(group)[0];
        let place = cluster.places.iter().find(|place| place.disk == preferred).unwrap();
        let slow = DiskFaults { slow_factor: 1000, ..DiskFaults::default() };
        cluster.nodes[place.at.0].disk("/disk0").faults(slow);
        for value in 0..60 {
            cluster.put(group, 1, value);
            cluster.run_for(Duration::from_secs(1));
        }
        let after = term();
        assert!((before + 1..=before + 3).contains(&after), "term {before}, then {after}");
    });
}

/// The leader's rows are damaged, and the third disk is away.
#[test]
fn a_disk_that_was_slow_leads_if_nobody_else_can() {
    sweep(0..3, |seed| {
        let cluster = Cluster::new(seed, Layout::new(3, 1, 1, 1));
        let group = cluster.groups().next().unwrap();
        cluster.run_for(Duration::from_secs(4));
        let leader = || cluster.leader(group).and_then(|(_, host)| host.leader(group));
        let preferred = cluster.preference(group)[0];
        assert_eq!(leader(), Some(preferred));
        let place = cluster.places.iter().find(|place| place.disk == preferred).unwrap();
        let disk = cluster.nodes[place.at.0].disk("/disk0");
        disk.faults(DiskFaults { slow_factor: 1000, ..DiskFaults::default() });
        cluster.until(Duration::from_secs(60), "another leader", || {
            cluster.put(group, 1, 7);
            leader().is_some_and(|leader| leader != preferred)
        });
        disk.heal();
        let next = leader().unwrap();
        let third = cluster.places.iter().find(|place| ![preferred, next].contains(&place.disk)).unwrap();
        cluster.crash(third.at.0);
        cluster.host_of(next).unwrap().1.index_damaged(group, next);
        cluster.until(Duration::from_secs(20), "the transfer", || leader() == Some(preferred));
    });
}

/// The full disk and the hanging disk are both short of space. The full disk, whose log waits for space, can
/// still be read, so it responds.
#[test]
fn a_disk_whose_log_is_stuck_does_not_offer_to_lead() {
    let full = DiskFaults { full: true, ..DiskFaults::default() };
    let hanging = DiskFaults { delay_ms: 60_000, ..DiskFaults::default() };
    for (faults, offer) in [(DiskFaults::default(), Some(true)), (full, Some(false)), (hanging, None)] {
        let cluster = Cluster::new(0, Layout { floor_bytes: 1 << 50, ..Layout::new(3, 1, 1, 1) });
        let group = cluster.groups().next().unwrap();
        cluster.run_for(Duration::from_secs(4));
        let follower = cluster.preference(group)[1];
        let place = cluster.places.iter().find(|place| place.disk == follower).unwrap();
        let disk = cluster.nodes[place.at.0].disk("/disk0");
        disk.copy_on_write();
        disk.faults(faults);
        assert_eq!(cluster.put(group, 1, 7), Some(true));
        cluster.run_for(Duration::from_secs(3));
        cluster.net.offers.borrow_mut().clear();
        let (env, host) = cluster.leader(group).unwrap();
        cluster.within(&env, async move { drop(host.quorum_loss_view(group).await) });
        cluster.run_for(Duration::from_millis(100));
        assert_eq!(cluster.net.offers.borrow().get(&follower).copied(), offer);
    }
}

#[test]
fn leadership_follows_a_change_of_preference() {
    sweep(0..5, |seed| {
        let cluster = Cluster::new(seed, Layout::new(3, 1, 1, 1));
        let group = cluster.groups().next().unwrap();
        cluster.until(Duration::from_secs(5), "a leader", || cluster.leader(group).is_some());
        let mut preference = cluster.preference(group);
        preference.rotate_left(1 + seed as usize % 2);
        for (_, _, host) in cluster.hosts() {
            host.prefer(group, &preference);
        }
        cluster.until(Duration::from_secs(20), "the preferred leader", || {
            cluster.leader(group).is_some_and(|(_, host)| host.leader(group) == Some(preference[0]))
        });
    });
}

#[test]
fn a_core_names_each_of_its_groups_once() {
    let cluster = Cluster::new(1, Layout::new(1, 1, 3, 2));
    let all_lead = || cluster.groups().all(|group| cluster.leader(group).is_some());
    cluster.until(Duration::from_secs(10), "leaders", all_lead);
    for (_, _, host) in cluster.hosts() {
        assert_eq!(host.groups(), cluster.groups().collect::<Vec<_>>());
    }
}
