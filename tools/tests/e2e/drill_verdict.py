"""Compares a deployment after a drill with what it was before the accident."""

from drill_accidents import Cost

# One checksum covers 64 KiB of a pack, which hold 16 of the drill's small bodies on average.
LOST_WITH_A_BLOCK_OF_BODIES_MAX = 40


def faults_of(accident, before, at_backup, after, served, operator):
    """`served` are the versions that the damaged server, or a salvage to plain files, has still returned."""
    return [
        *faults_of_versions(accident, before, at_backup, after, served, operator),
        *faults_of_access(before, at_backup, after, operator),
        *faults_of_settings(accident, before, after, operator),
    ]


def is_requested(place, before, at_backup, after, operator):
    """Whether the operator has asked for an older state of this version, from the earlier backup or with --include-outdated.

    The earlier backup may only bring what was named as lost, or had been deleted: a restore changes no version that the deployment has."""
    bucket, key, _ = place
    if operator.losses.is_included_on_request(bucket, key):
        return True
    is_restored = operator.has_asked_earlier_for(bucket, key) and after.versions.get(place) == at_backup.versions.get(place)
    return is_restored and (place not in before.versions or operator.losses.is_left_out(bucket, key))


def faults_of_versions(accident, before, at_backup, after, served, operator):
    missing = before.versions.keys() - after.versions.keys()
    damaged = {place for place in missing if "refusal" not in before.versions[place]}
    for place in sorted(missing):
        if not operator.losses.names_key(*place[:2]):
            yield f"{place} is missing, and was not named"
    for place in sorted(damaged):
        newest = (*place[:2], before.newest[place[:2]])
        if place != newest and newest in missing and operator.losses.is_left_out(*place[:2]):
            # An intact old version is held back, because it would become the current object.
            continue
        if place in served:
            yield f"{place} is missing, although it could be read after the accident"
        elif accident.cost == Cost.NOTHING:
            yield f"{place} is missing, although the accident has damaged no only copy"
        elif accident.has_backup and before.versions[place] == at_backup.versions.get(place):
            # A restored delete marker never hides a current object, such as one that --include-outdated has brought back.
            is_newest_marker = place == newest and before.versions[place].keys() == {"modified"}
            if not (is_newest_marker and operator.losses.is_included_on_request(*place[:2])):
                yield f"{place} is missing, although the earlier backup has it"
    if accident.cost == Cost.BODIES and accident.is_one_block and len(damaged) > LOST_WITH_A_BLOCK_OF_BODIES_MAX:
        yield f"one block of bodies has cost {len(damaged)} versions"
    for place, found in sorted(after.versions.items()):
        if found != before.versions.get(place) and not is_requested(place, before, at_backup, after, operator):
            was = before.versions.get(place, {})
            differences = {name: (was.get(name), found.get(name)) for name in was | found if was.get(name) != found.get(name)}
            if differences.keys() == {"acl"} and operator.losses.of_identities_and_settings("restricted", "outdated"):
                # The answer lacks the grants that are blocked now, and the name of a lost account.
                continue
            yield f"{place} differs: {differences}"
    for (bucket, key), version in sorted(after.newest.items()):
        was = (bucket, key, before.newest.get((bucket, key)))
        if (
            version != was[2]
            and was not in operator.deleted
            and not is_requested((bucket, key, version), before, at_backup, after, operator)
        ):
            # Behind a lost newest version, the operator may have asked for the earlier backup, whose newest version is older.
            if not (operator.has_asked_earlier_for(bucket, key) and at_backup.newest.get((bucket, key)) == version and was in missing):
                yield f"the version {version} of {bucket}/{key} has become the newest"


def faults_of_access(before, at_backup, after, operator):
    for (bucket, key), digest in sorted(after.public.items()):
        if digest != before.public.get((bucket, key)):
            place = (bucket, key, after.newest.get((bucket, key)))
            was_public = digest == at_backup.public.get((bucket, key)) or operator.losses.is_included_on_request(bucket, key)
            if not (was_public and is_requested(place, before, at_backup, after, operator)):
                yield f"anonymous clients get {bucket}/{key}, which they did not get before"
    # With --include-outdated, the rights from before the lost changes may return.
    known = [before, at_backup] if operator.losses.of_identities_and_settings("outdated-included") else [before]
    for name, path in sorted(after.allowed.difference(*(view.allowed for view in known))):
        yield f"the key {name!r} may read {path}, which it could not before"
    for (kind, name), state in after.identities.items():
        if kind == "key" and state == "valid" and all(view.identities.get((kind, name)) != "valid" for view in known):
            yield f"the revoked key {name!r} is valid again"


def faults_of_settings(accident, before, after, operator):
    """What has become narrower, or is gone."""
    changed = [f"{name}: {was} -> {after.settings.get(name)}" for name, was in before.settings.items() if after.settings.get(name) != was]
    changed += [
        f"{name}: {was} -> {after.identities.get(name)}" for name, was in before.identities.items() if after.identities.get(name) != was
    ]
    changed += [f"the key {name!r} may not read {path}" for name, path in sorted(before.allowed - after.allowed)]
    for bucket, key in sorted(before.public.keys() - after.public.keys()):
        place = (bucket, key, before.newest[bucket, key])
        if after.versions.get(place) == before.versions[place]:
            changed.append(f"{bucket}/{key} is not public any more")
    if accident.cost < Cost.IDENTITIES:
        yield from changed
    elif changed and not operator.losses.of_identities_and_settings("lost", "outdated", "outdated-included", "restricted"):
        yield from (f"{change}, and nothing has said so" for change in changed)
    if after.snapshots != before.snapshots and not operator.has_removed_snapshot and not operator.losses.names_snapshot("photos"):
        yield "the snapshot is gone, and was not named"
    if after.table != before.table and (accident.cost == Cost.NOTHING or not operator.losses.names_catalog("lake")):
        yield "the table of the catalog is gone"
