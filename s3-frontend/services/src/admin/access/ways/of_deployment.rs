//! Describes the ways that take the objects of any bucket out of the deployment: tiers and other sites.

use super::listing::{Listing, command};
use crate::{remotes, sites};
use buckets_admin_api::{RemoteKind, SiteAddress, Way, WayKind};
use buckets_policy::Action;

impl Listing<'_> {
    pub(super) async fn tiers(&self) -> Vec<Way> {
        let may_see_addresses = self.may_in_deployment(Action::ListTier);
        let remotes = remotes::list_known(&self.call.store).await;
        let tiers: Vec<_> = remotes.into_iter().filter(|remote| remote.kind == RemoteKind::Tier).collect();
        if !tiers.is_empty() && !self.may(Action::GetPolicy) {
            self.note(format!("The tiers are left out, because you are not allowed {}.", Action::GetPolicy));
            return Vec::new();
        }
        let tiers = tiers.into_iter().map(|tier| {
            let location = if may_see_addresses { tier.location } else { None };
            let store = location.map_or_else(|| "a remote store".to_owned(), |location| location.to_string());
            let reaches =
                format!("the bodies of objects with the storage class {} are kept in {store}", tier.name);
            Way::new(WayKind::Tier, &tier.name, reaches, command("bucketsctl tier remove", &tier.name))
        });
        tiers.collect()
    }

    pub(super) fn sites(&self) -> Vec<Way> {
        // Sites copy neither forks nor gateway buckets.
        let settings = self.scope.bucket.as_ref().map(|bucket| &bucket.access.info.settings);
        if settings.is_some_and(|settings| !settings.lower().is_empty() || settings.gateway().is_some()) {
            return Vec::new();
        }
        let others = sites::other_sites(self.call);
        if !others.is_empty() && !self.may_in_deployment(Action::SiteReplicationInfo) {
            self.note(format!(
                "Objects are copied to other sites, which only administrators of the default account with {} can list.",
                Action::SiteReplicationInfo
            ));
            return Vec::new();
        }
        let describe = |SiteAddress { name, url, .. }| {
            let reaches = format!("objects, users and keys are copied to {url}");
            Way::new(WayKind::Site, &name, reaches, command("bucketsctl site remove", &name))
        };
        others.into_iter().map(describe).collect()
    }
}
