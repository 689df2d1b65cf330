import { Autocomplete, Badge, Button, Group, Skeleton, Stack, Table, Text } from "@mantine/core";
import { useInfiniteQuery } from "@tanstack/react-query";
import { useEffect, useRef, useState } from "react";
import { getAccessReport } from "../../admin/client";
import { ACCESS_REPORT, forgetAccessReports } from "../../admin/queries";
import type { Ability, AccessEntry, AccessHolder, Way, WayKind } from "../../admin/types";
import { Simulation } from "../../policy/simulation";
import { goTo, pageLink, TextLink } from "../../router";
import { useBuckets } from "../../s3/queries";
import { ErrorNotice } from "../../ui/error_notice";
import { formatDate } from "../../ui/format";
import { INTERVAL_MS, unlessRefused } from "../../ui/queries";
import { Section } from "../../ui/section";

const HOLDERS: Record<AccessHolder, string> = {
  anybody: "Anybody",
  anyAccount: "Anybody with a key of another account",
  account: "Account",
  root: "The root user of account",
  members: "Everybody in account",
  user: "User",
  group: "Group",
  role: "Role",
  policy: "People who sign in with policy",
  link: "Anybody with the link",
};

const ABILITIES: Record<Ability, string> = {
  read: "Read",
  list: "List",
  write: "Write",
  destroy: "Destroy versions",
  manage: "Change who has access",
  other: "Other actions on",
};

const WAYS: Record<WayKind, string> = {
  key: "Access key",
  session: "Sessions and presigned URLs",
  link: "Link",
  role: "Role",
  batchJob: "Batch job",
  bucketPolicy: "Bucket policy",
  acl: "Access control lists",
  website: "Website",
  accessLog: "Access log",
  replication: "Replication",
  notification: "Notifications",
  tier: "Tier",
  site: "Site",
};

/** Further pages of a report are loaded without a click until it has this many entries. */
const ENTRIES_UNASKED = 50;

/** `selected` is the bucket of the second question. */
export function Reach({ selected }: { selected?: string }) {
  return (
    <Stack gap="lg">
      <Section
        title="What can a stranger reach?"
        about="When in doubt, these reports call something open. They never call something closed that is open."
      >
        <Report />
      </Section>
      <Section title="Who can reach a bucket?" about="Everybody also has the access that is listed for anybody.">
        <BucketChoice key={selected} selected={selected} />
        {selected && <Report bucket={selected} />}
      </Section>
      <Section title="May this user do that?">
        <Simulation />
      </Section>
    </Stack>
  );
}

function BucketChoice({ selected }: { selected?: string }) {
  const buckets = useBuckets();
  const [name, setName] = useState(selected ?? "");
  const form = useRef<HTMLFormElement>(null);
  useEffect(() => {
    // The link to a bucket's report can be many screens above this form.
    if (selected) form.current?.scrollIntoView({ block: "center" });
  }, [selected]);
  return (
    <form
      ref={form}
      onSubmit={event => {
        event.preventDefault();
        void forgetAccessReports();
        goTo(pageLink(["access", "reach", name.trim()]));
      }}
    >
      <Group align="flex-end" gap="sm" mb="sm">
        <Autocomplete
          label="Bucket"
          data={buckets.data?.map(bucket => bucket.name) ?? []}
          limit={100}
          value={name}
          onChange={setName}
          flex="1 1 11rem"
        />
        <Button type="submit" variant="light" disabled={!name.trim()}>
          Show
        </Button>
      </Group>
    </form>
  );
}

/** Without a bucket: what strangers can reach in all buckets. */
function Report({ bucket }: { bucket?: string }) {
  const { data, error, hasNextPage, isFetching, fetchNextPage, refetch } = useInfiniteQuery({
    queryKey: [ACCESS_REPORT, bucket],
    queryFn: ({ pageParam }) => getAccessReport(bucket, pageParam || undefined),
    initialPageParam: "",
    getNextPageParam: page => page.next,
    // The server examines every policy for an answer, so a long report is only asked again with “Show”.
    refetchInterval: query => (query.state.data?.pages.length ?? 0) <= 1 && unlessRefused(INTERVAL_MS)(query),
    // An outdated answer must not be shown.
    gcTime: 0,
  });
  const entries = data?.pages.flatMap(page => page.entries) ?? [];
  const wantsMore = hasNextPage && !isFetching && !error && entries.length < ENTRIES_UNASKED;
  // biome-ignore lint/correctness/useExhaustiveDependencies: each new page may call for another one
  useEffect(() => {
    if (wantsMore) void fetchNextPage();
  }, [wantsMore, fetchNextPage, data]);
  if (error) return <ErrorNotice error={error} what="see who has access" retry={refetch} />;
  if (!data || (hasNextPage && entries.length === 0)) return <Skeleton h={80} />;
  const notes = new Set(data.pages.flatMap(page => page.notes));
  return (
    <Stack gap="sm" align="stretch">
      {entries.length === 0 ? (
        notes.size === 0 && <Text size="sm">Nothing is open to strangers.</Text>
      ) : (
        <Table verticalSpacing={6} layout="fixed" aria-label={bucket ? `Who can reach ${bucket}` : "Open to strangers"}>
          <Table.Tbody>
            {entries.map(entry => (
              <Entry key={`${entry.bucket}/${entry.kind}/${entry.name}`} entry={entry} showsBucket={!bucket} />
            ))}
          </Table.Tbody>
        </Table>
      )}
      <Ways ways={data.pages.flatMap(page => page.ways ?? [])} showsBucket={!bucket} />
      {hasNextPage && (
        <Button variant="light" loading={isFetching} onClick={() => fetchNextPage()}>
          Show more
        </Button>
      )}
      {[...notes].map(note => (
        <Text key={note} size="sm" c="dimmed">
          {note}
        </Text>
      ))}
    </Stack>
  );
}

/** Where objects and their names are copied to, and which keys can have signed presigned URLs. */
function Ways({ ways, showsBucket }: { ways: Way[]; showsBucket: boolean }) {
  const keys = ways.filter(way => way.kind === "key").map(key => key.name);
  return ways
    .filter(way => way.kind !== "key")
    .map(({ kind, name, bucket, reaches }) => (
      <Text key={`${kind}/${bucket}/${name}`} size="sm" style={{ overflowWrap: "anywhere" }}>
        <b>{showsBucket && bucket ? `${WAYS[kind]} of ${bucket}` : WAYS[kind]}</b>: {reaches}.
        {kind === "session" && keys.length > 0 && ` These keys of the bucket's account reach it: ${keys.join(", ")}.`}
      </Text>
    ));
}

function Entry({ entry, showsBucket }: { entry: AccessEntry; showsBucket: boolean }) {
  const name = entry.accountName ? `${entry.accountName} (${entry.name})` : entry.name;
  return (
    <Table.Tr style={{ overflowWrap: "anywhere", verticalAlign: "top" }}>
      <Table.Th scope="row" w="35%" pl={0}>
        {showsBucket && <TextLink href={pageLink(["access", "reach", entry.bucket])}>{entry.bucket}</TextLink>}
        <Text size="sm">{`${HOLDERS[entry.kind]} ${name}`.trim()}</Text>
        {entry.isWebsite && <Badge variant="light">Website</Badge>}
      </Table.Th>
      <Table.Td>
        <Stack gap={6}>
          {entry.link && (
            <Text size="sm">
              To {entry.bucket}/{entry.link.key}, created by {entry.link.creator}, until{" "}
              {entry.link.expiresUnixMs === null ? "it is revoked" : formatDate(new Date(entry.link.expiresUnixMs))}
            </Text>
          )}
          {entry.isWebsite && entry.grants.length === 0 && (
            <Text size="sm">No object is open, so the website serves only redirects and errors.</Text>
          )}
          {entry.grants.map(({ ability, resource, by, actions, limits }) => (
            <div key={JSON.stringify([ability, resource, by, limits])}>
              <Text size="sm">
                <b>{ABILITIES[ability]}</b> {resource}
              </Text>
              {limits.map(limit => (
                <Text key={limit} size="xs">
                  {limit}
                </Text>
              ))}
              <Text size="xs" c="dimmed">
                By {by}: {actions.join(", ")}
              </Text>
            </div>
          ))}
        </Stack>
      </Table.Td>
    </Table.Tr>
  );
}
