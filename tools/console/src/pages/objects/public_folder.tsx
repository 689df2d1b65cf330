/** Shows what everybody may do with the open folder, and makes the folder public or private. */

import { Alert, Button, Text } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { getBucketRights } from "../../admin/client";
import { type Grant, grantsOf, hasExceptions, isDownloadable, withPrivateFolder } from "../../policy/public_folders";
import { pageLink, TextLink } from "../../router";
import { getText } from "../../s3/documents";
import { snapshotOfBucket } from "../../s3/names";
import { makeFolderPrivate, makeFolderPublic } from "../../s3/public_folders";
import { ActionModal } from "../../ui/action_modal";
import { Globe, Lock } from "../../ui/icons";

const VERBS = { read: "download", list: "list", write: "change", inspect: "see details of" };
const PATHS_SHOWN = 5;

interface FolderProps {
  bucket: string;
  prefix: string;
}

/**
 * Returns `undefined` while the policy is unknown, as it is for users who may not read it. `policy` is empty if the bucket has none.
 * `access` is asked in the same query, because an older answer beside a newer policy would look like a block of public access.
 */
function usePolicy(bucket: string) {
  return useQuery({
    queryKey: ["bucket policy", bucket],
    queryFn: async () => {
      const policy = (await getText(bucket, "policy")) ?? "";
      const rights = policy ? await getBucketRights(bucket, "").catch(() => undefined) : undefined;
      return { policy, access: rights?.public };
    },
    enabled: !snapshotOfBucket(bucket),
  }).data;
}

/** Never says that a folder is private, because the access control list of any object in it may be public. */
export function PublicFolderNote({ bucket, prefix }: FolderProps) {
  const { policy, access } = usePolicy(bucket) ?? {};
  const grants = grantsOf(policy, bucket, prefix);
  if (!grants.length) return null;
  // The server also says "none" if all grants have conditions that limit them to fixed networks or accounts.
  const isBlocked = access === "none" && grants.some(({ reach }) => reach !== "unclear");
  const title = isBlocked ? "Public access is blocked. Without the block:" : "Public access";
  return (
    <Alert color={isBlocked ? "gray" : "yellow"} icon={<Globe size={18} />} title={title} role="region" p="sm">
      <Grants bucket={bucket} prefix={prefix} grants={grants} />
      {hasExceptions(policy) && <Text size="sm">The bucket policy also has denials, which may limit this.</Text>}
    </Alert>
  );
}

function verbsOf(grants: Grant[]): string {
  const verbs = Object.entries(VERBS).filter(([name]) => grants.some(one => one.abilities.some(it => it === name)));
  return new Intl.ListFormat("en-GB").format(verbs.map(([, verb]) => verb));
}

function Grants({ bucket, prefix, grants }: FolderProps & { grants: Grant[] }) {
  const withReach = (wanted: Grant["reach"]) => grants.filter(({ reach }) => reach === wanted);
  const [whole, parts, unclear] = [withReach("whole"), withReach("part"), withReach("unclear")];
  const startsOf = (some: Grant[]) => [...new Set(some.map(({ start }) => start))].sort();
  const verbsAt = (some: Grant[], start: string) => verbsOf(some.filter(grant => grant.start === start));
  const inside = startsOf(parts);
  const settings = pageLink(["buckets", bucket, "settings", "access"]);
  return (
    <>
      {startsOf(whole).map(start => (
        <Text key={start} size="sm">
          Anybody can {verbsAt(whole, start)} the objects in this {prefix ? "folder" : "bucket"}
          {start !== prefix && (
            <>
              , as in{" "}
              {start ? <Path bucket={bucket} start={start} /> : <TextLink href={settings}>the whole bucket</TextLink>}
            </>
          )}
          .
        </Text>
      ))}
      {inside.slice(0, PATHS_SHOWN).map(start => (
        <Text key={start} size="sm">
          Anybody can {verbsAt(parts, start)} objects in <Path bucket={bucket} start={start} />.
        </Text>
      ))}
      {inside.length > PATHS_SHOWN && (
        <Text size="sm">
          The <TextLink href={settings}>bucket policy</TextLink> opens {inside.length - PATHS_SHOWN} more.
        </Text>
      )}
      {unclear.length > 0 && (
        <Text size="sm">
          Depending on conditions or name patterns in the <TextLink href={settings}>bucket policy</TextLink>, anybody
          may be able to {verbsOf(unclear)} objects here.
        </Text>
      )}
    </>
  );
}

/** Links to the folder if `start` is the name of one. */
function Path({ bucket, start }: { bucket: string; start: string }) {
  if (!start.endsWith("/")) return `paths that begin with “${start}”`;
  return <TextLink href={pageLink(["buckets", bucket], { prefix: start })}>{start}</TextLink>;
}

export function PublicFolderButtons({ bucket, prefix }: FolderProps) {
  const policy = usePolicy(bucket)?.policy;
  const [open, setOpen] = useState<{ isOpening: boolean }>();
  if (policy === undefined) return null;
  const hasOwnGrants = withPrivateFolder(policy, bucket, prefix) !== policy;
  const button = (isOpening: boolean) => (
    <Button
      variant="default"
      leftSection={isOpening ? <Globe size={16} /> : <Lock size={16} />}
      onClick={() => setOpen({ isOpening })}
    >
      {isOpening ? "Make public" : "Make private"}
    </Button>
  );
  const onClose = () => setOpen(undefined);
  return (
    <>
      {prefix && !isDownloadable(policy, bucket, prefix) && button(true)}
      {prefix && hasOwnGrants && button(false)}
      {open?.isOpening && <MakePublic bucket={bucket} prefix={prefix} onClose={onClose} />}
      {open && !open.isOpening && <MakePrivate bucket={bucket} prefix={prefix} policy={policy} onClose={onClose} />}
    </>
  );
}

function MakePublic({ bucket, prefix, onClose }: FolderProps & { onClose: () => void }) {
  return (
    <ActionModal
      title="Make this folder public?"
      action="Make public"
      onConfirm={() => makeFolderPublic(bucket, prefix)}
      onClose={onClose}
    >
      <Text size="sm" style={{ overflowWrap: "anywhere" }}>
        Anybody who knows or guesses the name of an object in {prefix} or in its subfolders can download it without
        signing in. This includes objects that are uploaded later. It does not allow listing or changing them.
      </Text>
    </ActionModal>
  );
}

function MakePrivate({ bucket, prefix, policy, onClose }: FolderProps & { policy: string; onClose: () => void }) {
  const remaining = grantsOf(withPrivateFolder(policy, bucket, prefix), bucket, prefix);
  const name = prefix.slice(0, -1);
  const hasNeighbours = grantsOf(policy, bucket, prefix).some(
    ({ start, reach }) => reach === "whole" && start === name,
  );
  return (
    <ActionModal
      title="Make this folder private?"
      action="Make private"
      onConfirm={() => makeFolderPrivate(bucket, prefix)}
      onClose={onClose}
    >
      <Text size="sm" style={{ overflowWrap: "anywhere" }}>
        This removes what the bucket policy allows everybody to do in {prefix} and in its subfolders.
        {hasNeighbours && ` The same rule opens all other paths that begin with “${name}”, so they lose it, too.`}{" "}
        Shared links keep working, and so do public access control lists.
      </Text>
      {remaining.length > 0 && (
        <Alert color="yellow" title="The folder will not be private, because other rules stay" p="sm">
          <Grants bucket={bucket} prefix={prefix} grants={remaining} />
        </Alert>
      )}
    </ActionModal>
  );
}
