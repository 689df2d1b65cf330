import { ActionIcon, Button, Group, Menu, Skeleton, Table, Text, TextInput, VisuallyHidden } from "@mantine/core";
import { useState } from "react";
import { useAllUsage } from "../../admin/queries";
import type { BucketUsage } from "../../admin/types";
import { goTo, pageLink, replaceRoute, TextLink } from "../../router";
import { useBuckets } from "../../s3/queries";
import { currentSession } from "../../session/session";
import { EmptyState } from "../../ui/empty_state";
import { ErrorNotice } from "../../ui/error_notice";
import { isDenied } from "../../ui/errors";
import { formatBytes, formatCount, formatDate } from "../../ui/format";
import { Archive, Ellipsis, Plus, Search, Settings, Trash2 } from "../../ui/icons";
import { Page } from "../../ui/page";
import { QuotaMeter } from "../../ui/quota_meter";
import { Section } from "../../ui/section";
import { SortHeader } from "../../ui/sort_header";
import { type Sorting, sortRows } from "../../ui/sorting";
import { useFirst } from "../../ui/use_first";
import { BucketKindBadge } from "./bucket_kind";
import { CreateBucket } from "./create_bucket";
import { DeleteBucket } from "./delete_bucket";
import { PublicBadge } from "./public_access";

/** What the user may see of a bucket: with the permission for it, also what it holds. */
interface Row {
  name: string;
  created: Date;
  usage?: BucketUsage;
}

const SORT_KEYS = {
  name: (row: Row) => row.name,
  objects: (row: Row) => row.usage?.objects ?? 0,
  size: (row: Row) => row.usage?.bytes ?? 0,
  created: (row: Row) => row.created.getTime(),
};
/** Each row has a menu, which takes long to draw. */
const ROWS_SHOWN = 50;

export function BucketList({ isCreating }: { isCreating: boolean }) {
  const buckets = useBuckets();
  const usage = useAllUsage();
  const [search, setSearch] = useState("");
  const [sorting, setSorting] = useState<Sorting<keyof typeof SORT_KEYS>>({ by: "name", isDescending: false });
  const [deleted, setDeleted] = useState<string>();
  // Somebody may see only one of the two answers.
  const isKnown = Boolean(buckets.data ?? usage.data);
  const all = rowsOf(buckets.data ?? [], usage.data ?? []);
  const found = all.filter(row => row.name.includes(search.trim().toLowerCase()));
  const rows = sortRows(found, SORT_KEYS, sorting);
  const { first, more } = useFirst(rows, ROWS_SHOWN, "buckets");
  const header = { sorting, onSort: setSorting };
  const isEmpty = isKnown && all.length === 0;
  const create = () => replaceRoute(pageLink(["buckets"], { create: "yes" }));
  return (
    <Page
      title="Buckets"
      actions={
        <Button leftSection={<Plus size={16} />} onClick={create}>
          Create bucket
        </Button>
      }
    >
      {buckets.error && <ErrorNotice error={buckets.error} what="list the buckets" retry={buckets.refetch} />}
      {usage.error && !isDenied(usage.error) && <ErrorNotice error={usage.error} what="see the usage of buckets" />}
      {buckets.isPending && !isKnown && <Skeleton h={240} />}
      {isEmpty && (
        <Section>
          <EmptyState icon={Archive} title="There are no buckets yet">
            A bucket holds objects, which are files with a name.
            <br />
            <Button mt="md" onClick={create}>
              Create the first bucket
            </Button>
          </EmptyState>
        </Section>
      )}
      {isKnown && !isEmpty && (
        <Section p={0}>
          <TextInput
            m="md"
            maw={320}
            placeholder="Search by name"
            aria-label="Search by name"
            leftSection={<Search size={16} />}
            value={search}
            onChange={event => setSearch(event.currentTarget.value)}
          />
          <Table.ScrollContainer minWidth={300}>
            <Table>
              <Table.Thead>
                <Table.Tr>
                  <SortHeader {...header} name="name" label="Name" />
                  {usage.data && (
                    <SortHeader {...header} name="objects" label="Objects" className="wide-only" isNumeric />
                  )}
                  {usage.data && <SortHeader {...header} name="size" label="Size" isNumeric />}
                  <SortHeader {...header} name="created" label="Created" className="wide-only" isDate />
                  <Table.Th w={50}>
                    <VisuallyHidden>Actions</VisuallyHidden>
                  </Table.Th>
                </Table.Tr>
              </Table.Thead>
              <Table.Tbody>
                {first.map(row => (
                  <BucketRow
                    key={row.name}
                    row={row}
                    hasUsage={Boolean(usage.data)}
                    onDelete={() => setDeleted(row.name)}
                  />
                ))}
              </Table.Tbody>
            </Table>
          </Table.ScrollContainer>
          {rows.length === 0 && (
            <Text c="dimmed" p="md" size="sm">
              No bucket has “{search.trim()}” in its name.
            </Text>
          )}
          {more}
        </Section>
      )}
      {isCreating && <CreateBucket onClose={() => replaceRoute(pageLink(["buckets"]))} />}
      {deleted && <DeleteBucket bucket={deleted} onClose={() => setDeleted(undefined)} />}
    </Page>
  );
}

/** Operators also see the buckets of other accounts, which `ListBuckets` leaves out. */
function rowsOf(buckets: { name: string; created: Date }[], usages: BucketUsage[]): Row[] {
  const rows = new Map<string, Row>(buckets.map(bucket => [bucket.name, bucket]));
  for (const usage of usages) {
    rows.set(usage.name, { name: usage.name, created: new Date(usage.createdUnixMs), usage });
  }
  return [...rows.values()];
}

function BucketRow({ row, hasUsage, onDelete }: { row: Row; hasUsage: boolean; onDelete: () => void }) {
  const { name, created, usage } = row;
  return (
    <Table.Tr>
      <Table.Td>
        <Group gap="sm" wrap="nowrap">
          <Archive size={18} className="dimmed-icon" />
          <TextLink href={pageLink(["buckets", name])} style={{ fontWeight: 600 }}>
            {name}
          </TextLink>
          {usage && <BucketKindBadge usage={usage} />}
          <PublicBadge bucket={name} />
        </Group>
        {usage && usage.account !== currentSession().account && (
          <Text size="xs" c="dimmed">
            Account {usage.accountName} ({usage.account})
          </Text>
        )}
      </Table.Td>
      {hasUsage && <Table.Td className="numeric wide-only">{usage && formatCount(usage.objects)}</Table.Td>}
      {hasUsage && (
        <Table.Td className="numeric">
          {usage && formatBytes(usage.bytes)}
          {usage && (
            <QuotaMeter
              quota={usage.quota}
              usage={usage.quotaUsage}
              uploadsLink={pageLink(["buckets", name, "settings"])}
            />
          )}
        </Table.Td>
      )}
      <Table.Td className="wide-only" style={{ whiteSpace: "nowrap" }}>
        {formatDate(created)}
      </Table.Td>
      <Table.Td>
        <Menu position="bottom-end">
          <Menu.Target>
            <ActionIcon variant="subtle" color="gray" aria-label={`Actions for ${name}`}>
              <Ellipsis size={18} />
            </ActionIcon>
          </Menu.Target>
          <Menu.Dropdown>
            <Menu.Item
              leftSection={<Settings size={16} />}
              onClick={() => goTo(pageLink(["buckets", name, "settings"]))}
            >
              Settings
            </Menu.Item>
            <Menu.Item color="red" leftSection={<Trash2 size={16} />} onClick={onDelete}>
              Delete
            </Menu.Item>
          </Menu.Dropdown>
        </Menu>
      </Table.Td>
    </Table.Tr>
  );
}
